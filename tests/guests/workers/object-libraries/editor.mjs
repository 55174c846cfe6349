// Pastes a word with 1.2 MB of spaces into the shared document, and exits once a second editor has it.
//
//   node editor.mjs HOST PATH WORD
import WebSocket from "ws";
import YProvider from "y-partyserver/provider";
import * as Y from "yjs";

const [host, prefix, word] = process.argv.slice(2);

async function open() {
  const document = new Y.Doc();
  const options = { prefix, protocol: "ws", WebSocketPolyfill: WebSocket, disableBc: true };
  await new Promise((resolve) => new YProvider(host, "one", document, options).once("synced", resolve));
  return document.getArray("words");
}

const [writer, reader] = await Promise.all([open(), open()]);
reader.observe(() => process.exit(0));
writer.push([word.padEnd(1_200_000)]);
