import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { Turn } from '../dist/turn.js'

const vectors = JSON.parse(readFileSync(new URL('../../conformance/jobs.json', import.meta.url), 'utf8'))

test('the ids of jobs match the vectors', () => {
  for (const { seed, aliases, jobs } of vectors) {
    const self = { system: 'shop', name: 'till', parent: '' }
    const turn = new Turn(self, { metadata: {}, jobSeed: seed }, undefined, undefined, { aliases })
    for (const { actor, template, action, argument, id } of jobs) {
      assert.equal(turn.submit(actor, action, argument ?? undefined, template ? { template } : {}), id)
    }
    assert.equal(turn.submit('mailer', 'send', undefined, { id: 'chosen' }), 'chosen')
  }
})
