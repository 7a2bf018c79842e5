#!/usr/bin/env bash
# Builds crdtmesh/ui/page/vendor/yjs.js: the parts of Yjs and y-websocket that the web UI uses, as one browser module.
# The versions are those of examples/editor. Their licences are in LICENSES in the same folder.
set -euo pipefail
cd "$(dirname "$0")/../examples/editor"
npm install --no-audit --no-fund --no-package-lock --loglevel=error
npx esbuild --bundle --minify --format=esm --legal-comments=none --outfile=../../crdtmesh/ui/page/vendor/yjs.js <<'MODULE'
export {
  createAbsolutePositionFromRelativePosition, createRelativePositionFromJSON, createRelativePositionFromTypeIndex, Doc, UndoManager,
} from "yjs";
export { WebsocketProvider } from "y-websocket";
MODULE
