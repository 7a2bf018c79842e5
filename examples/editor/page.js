// A CodeMirror editor on a document of the mesh. The application that served this page says where, and gives a ticket.
import { keymap } from "@codemirror/view";
import { basicSetup, EditorView } from "codemirror";
import { yCollab, yUndoManagerKeymap } from "y-codemirror.next";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";

const COLORS = ["#d9480f", "#2b8a3e", "#1864ab", "#862e9c"];

async function start() {
  const visit = async () => (await fetch("/visit")).json();
  const { node, document: name, ticket } = await visit();
  const doc = new Y.Doc();
  const text = doc.getText("body");
  const provider = new WebsocketProvider(`ws://${node}/mesh/y`, name, doc, { params: { ticket } });
  const color = COLORS[doc.clientID % COLORS.length];
  provider.awareness.setLocalStateField("user", { name: `guest ${doc.clientID % 100}`, color, colorLight: `${color}33` });

  const state = document.getElementById("state");
  provider.on("status", ({ status }) => (state.textContent = `${status}: ${name} at ${node}`));
  // The node closes the connection when its ticket expires, after some minutes.
  provider.on("closed", async () => {
    provider.params = { ticket: (await visit()).ticket };
    provider.connect();
  });

  const undoManager = new Y.UndoManager(text);
  new EditorView({
    doc: text.toString(),
    extensions: [
      keymap.of(yUndoManagerKeymap), // before CodeMirror's own, which would undo what others wrote
      basicSetup,
      EditorView.lineWrapping,
      yCollab(text, provider.awareness, { undoManager }),
    ],
    parent: document.getElementById("editor"),
  });
}

start();
