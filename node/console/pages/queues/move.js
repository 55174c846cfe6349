// The dialog that retries or discards dead letters.
import { format, formDialog, h, text, toast } from "../../ui.js";

const MOVES = {
  retry: { verb: "Retry", done: "queued again", effect: "will be delivered to the function's current version" },
  discard: { verb: "Discard", done: "discarded", effect: "will be deleted permanently" },
};

/** @typedef {keyof typeof MOVES} Move */

/**
 * Moves one dead letter, or as many as the dialog says. Resolves to whether it did.
 * @param {View} view @param {string} name of the function @param {Move} kind @param {Schemas["DeadLetterChoice"]} choice
 */
export async function move(view, name, kind, choice) {
  const { verb, done, effect } = MOVES[kind];
  const { event_id, error, since, until } = choice;
  const query = { function: name, error, since, until, count: 1, limit: 1 };
  const shown = event_id ? undefined : (await view.api.get("/v1/functions/{function}/dead-letters", query)).matching;
  if (shown?.count === 0) return void toast("No such dead letters are left", "bad");
  async function action() {
    const path = /** @type {const} */ (`/v1/functions/{function}/dead-letters/${kind}-chosen`);
    const body = { ...choice, until: shown?.until, if_count: shown?.count };
    const { count } = await view.api.post(path, { function: name }, body);
    toast(`${format.plural(count, "dead letter")} ${done}`);
  }
  const letters = format.plural(shown?.count ?? 1, "dead letter");
  const matching = error && [" whose error contains ", h("code", text(error))];
  const fields = h("p.muted", event_id ? "The event" : [letters, matching], ` ${effect}.`);
  const title = [verb, event_id ? " event " : ` ${letters} of `, h("code", text(event_id ?? name)), "?"];
  return formDialog(title, fields, verb, action, { danger: kind === "discard" });
}
