// @ts-check
// Shows the messages of one conversation once and in order, although frames may be lost, repeated or swapped.
import { request } from "./connection.js";

/** @typedef {{ conversation: string, number: number, sender: string, text: string }} Message */

export class Conversation {
  #shown = 0;
  /** The highest number that is known to exist. */
  #last = 0;
  #isFetching = false;

  /** @param {string} name @param {(message: Message) => void} show */
  constructor(name, show) {
    this.name = name;
    this.show = show;
  }

  /** @param {Message} message */
  receive(message) {
    if (message.number === this.#shown + 1) {
      this.#shown++;
      this.show(message);
    } else {
      this.catchUp(message.number);
    }
  }

  /** Reads what is missing up to this number from the database. @param {number} last */
  async catchUp(last) {
    this.#last = Math.max(this.#last, last);
    if (this.#isFetching) return;
    this.#isFetching = true;
    while (this.#shown < this.#last) {
      const messages = await request({ op: "history", to: this.name, after: this.#shown });
      // The user is no longer a member.
      if (messages.length === 0) break;
      for (const message of messages) this.receive(message);
    }
    this.#isFetching = false;
  }
}
