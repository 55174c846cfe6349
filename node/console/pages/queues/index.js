// Queues: the functions that have queued events or dead letters.
import { ago, badge, card, code, empty, facts, fill, format, h, header, link, notice, table } from "../../ui.js";
import { describeConsumer } from "../functions/settings.js";
import { deadLetters } from "./dead-letters.js";

/** @param {Schemas["NamedQueue"][]} named */
function namedQueues(named) {
  const rows = named.map(({ function: name, consumer }) =>
    facts({
      [consumer.queue ?? ""]: [h("a", { href: link("function", { name }) }, name), `: ${describeConsumer(consumer)}`],
    }),
  );
  return card("Named queues", rows, h("small.muted", "Their messages count as events of their consumers."));
}

/** @param {View} view */
export default function queues(view) {
  const name = view.query.get("function");
  if (name) return deadLetters(view, name);
  const incomplete = h("div");
  const consumers = h("div");
  const list = table(view, {
    label: "Queues",
    async load() {
      const { queues, truncated, named } = await view.api.get("/v1/queues");
      fill(consumers, named && namedQueues(named));
      fill(
        incomplete,
        truncated && notice("info", `Only the first ${format.number(queues.length)} queues are listed.`),
        queues.filter(({ usage = 0 }) => usage >= 0.5).map(fullQueueNotice),
        queues.filter(({ breaker_open }) => breaker_open).map(breakerNotice),
      );
      return queues;
    },
    refreshMillis: 5000,
    search: (queue) => queue.function,
    empty: empty(
      "No queued events or dead letters",
      "Topic triggers, cron schedules and asynchronous invocations queue events. To queue one:",
      code("orama function invoke NAME --async"),
    ),
    columns: [
      {
        title: "Function",
        cell: (queue) => h("a", { href: link("queues", { function: queue.function }) }, h("strong", queue.function)),
        sort: (queue) => queue.function,
      },
      {
        title: "Dead letters",
        class: "number",
        cell: ({ dead_letters }) => (dead_letters ? badge(format.number(dead_letters), "bad") : "0"),
        sort: ({ dead_letters }) => dead_letters,
      },
      {
        title: "Queued",
        class: "number",
        cell: ({ waiting }) => format.number(waiting),
        sort: ({ waiting }) => waiting,
      },
      { title: "Queue size", class: "number optional", cell: ({ waiting_bytes }) => format.bytes(waiting_bytes) },
      { title: "Oldest queued event", class: "number optional", cell: ({ oldest_at }) => ago(oldest_at, "–") },
    ],
  });
  const about = "An event whose last attempt fails is kept as a dead letter until you retry or discard it.";
  return [header("Queues", { about }), incomplete, list, consumers];
}

/** @param {{ function: string, usage?: number }} queue */
const fullQueueNotice = ({ function: name, usage = 0 }) =>
  notice(
    "warn",
    `The queue of ${name} is ${Math.min(Math.floor(usage * 100), 100)} % full. At the limit, publishers get 429. `,
    "Enable or repair the function, or discard its events: ",
    h("code", `orama function disable ${name} --discard`),
  );

/** @param {{ function: string }} queue */
export const breakerNotice = ({ function: name }) =>
  notice(
    "warn",
    `The circuit breaker of ${name} is open, because its events keep failing. They stay queued, and only single ones `,
    "are tried, until one succeeds or you deploy.",
  );
