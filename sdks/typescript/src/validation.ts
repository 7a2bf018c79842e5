/** Validates arguments with any library that implements Standard Schema, such as Zod, Valibot or ArkType. */
import { Refused } from './errors.js'
import { pathText } from './mismatch.js'
import type { Turn } from './turn.js'

interface Issue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

type Verdict<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly Issue[] }

/** The part of Standard Schema, version 1, that this SDK uses. `T` is the type of a validated value. */
export interface Validator<T = unknown> {
  readonly '~standard': {
    readonly validate: (value: unknown) => Verdict<T> | Promise<Verdict<T>>
    readonly types?: { readonly output: T } | undefined
    readonly jsonSchema?: { readonly input: (options: { target: 'draft-2020-12' }) => object }
  }
}

/** Limits a path in a refusal, which has 1,024 characters, and needs up to six for each character of the path. */
const PATH_CHARS_MAX = 150

/** The refusal of this turn's own argument, as opposed to one that a nested call has thrown. */
export class InvalidArgument extends Refused {}

const validators = new WeakMap<object, Validator>()
const originals = new WeakMap<object, object>()

/**
 * Returns a handler whose argument is validated, and has the validator's output type:
 * `topUp: validated(z.int().positive(), (state, cents) => ...)`.
 *
 * For an invalid argument the handler does not run. The caller gets a `Refused` with the reason `invalid_argument`,
 * whose `values.path` names the first invalid part, as in `argument.lines[0].count`.
 */
export function validated<S, A, R>(
  validator: Validator<A>,
  handler: (state: S, argument: A, turn: Turn) => R,
): (state: S, argument: unknown, turn: Turn) => R | Promise<R> {
  if (typeof validator?.['~standard']?.validate !== 'function') {
    throw new TypeError('validated: expected a Standard Schema validator, such as a Zod schema')
  }
  const validating = (state: S, argument: unknown, turn: Turn) => {
    const handle = (verdict: Verdict<A>) => handler(state, accepted(verdict), turn)
    const verdict = validator['~standard'].validate(argument)
    return verdict instanceof Promise ? verdict.then(handle) : handle(verdict)
  }
  validating.toString = () => String(handler) // the host reads the names of fields from a handler's source
  validators.set(validating, validator)
  originals.set(validating, handler)
  return validating
}

function accepted<T>(verdict: Verdict<T>): T {
  if (!verdict.issues) return verdict.value
  const { message = 'invalid', path: steps = [] } = verdict.issues[0] ?? {}
  throw invalidArgument(
    Array.from(steps, (step) => (typeof step === 'object' ? step.key : step)),
    message,
  )
}

/** Returns the refusal of the argument's part at a path. */
export function invalidArgument(keys: readonly PropertyKey[], message: string): InvalidArgument {
  const path = pathText(keys).slice(0, PATH_CHARS_MAX).toWellFormed()
  return new InvalidArgument('invalid_argument', `${path}: ${message}`, { path })
}

export function isValidated(handler: object): boolean {
  return validators.has(handler)
}

/** Returns the function that was passed to `validated`, or else the handler itself. */
export function unvalidated(handler: object): object {
  return originals.get(handler) ?? handler
}

/** Returns the JSON Schema of a handler's argument, if it has a validator that provides one. */
export function jsonSchemaOf(handler: object): object | undefined {
  try {
    return validators.get(handler)?.['~standard'].jsonSchema?.input({ target: 'draft-2020-12' })
  } catch {
    return undefined // JSON Schema cannot express its type
  }
}
