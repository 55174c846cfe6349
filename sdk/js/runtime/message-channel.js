// `MessageChannel` and `MessagePort`, within one instance.
import { tag } from "./bytes.js";
import { TRANSFER, cloneAndTransfer } from "./clone.js";
import { Event, EventTarget, MessageEvent, defineHandlers, fire } from "./events.js";
import { queueTask } from "./loop.js";

/**
 * One end of a channel, which a transfer moves to another port.
 * @typedef {{ port?: MessagePort, peer?: End, events: Event[], isStarted?: boolean }} End
 */

let portOf;

/** Delivers the next event in a task of its own. */
function deliver(end) {
  if (!end.isStarted || end.events.length === 0) return;
  queueTask(() => {
    if (!end.isStarted || end.events.length === 0) return;
    const event = end.events.shift();
    deliver(end);
    fire(end.port, event);
  });
}

function send(end, event) {
  end.events.push(event);
  deliver(end);
}

export class MessagePort extends EventTarget {
  /** @type {End | undefined} Undefined after the port was closed or transferred. */
  #end;

  static {
    portOf = (end, port = new MessagePort()) => {
      port.#end = end;
      return (end.port = port);
    };
  }

  postMessage(message, options) {
    const transfer = [...(options?.[Symbol.iterator] ? options : (options?.transfer ?? []))];
    if (transfer.includes(this)) throw new DOMException("A port cannot transfer itself.", "DataCloneError");
    const { copy: data, successors } = cloneAndTransfer(message, transfer);
    const ports = successors.filter((item) => item instanceof MessagePort);
    if (this.#end?.peer) send(this.#end.peer, new MessageEvent("message", { data, ports }));
  }

  start() {
    if (!this.#end || this.#end.isStarted) return;
    this.#end.isStarted = true;
    deliver(this.#end);
  }

  close() {
    const end = this.#end;
    if (!end) return;
    if (end.peer) {
      send(end.peer, new Event("close"));
      end.peer.peer = undefined;
    }
    this.#end = end.peer = undefined;
    end.events.length = 0;
  }

  [TRANSFER]() {
    const end = this.#end;
    if (!end) return;
    const successor = new MessagePort();
    const move = () => {
      this.#end = undefined;
      end.isStarted = false;
      portOf(end, successor);
    };
    return [successor, move];
  }
}

export class MessageChannel {
  #ports;

  constructor() {
    /** @type {End} */
    const first = { events: [] };
    first.peer = { events: [], peer: first };
    this.#ports = [portOf(first), portOf(first.peer)];
  }

  get port1() {
    return this.#ports[0];
  }

  get port2() {
    return this.#ports[1];
  }
}

defineHandlers(MessagePort, ["message"], (port) => port.start());
defineHandlers(MessagePort, ["messageerror", "close"]);
tag(MessagePort, MessageChannel);
