// The audit log of the namespace, or of the whole cluster for the operator.
import {
  badge,
  button,
  can,
  code,
  dialog,
  empty,
  facts,
  filters,
  format,
  h,
  header,
  input,
  link,
  namespace,
  select,
  table,
  tabs,
  text,
} from "../../ui.js";

/** @typedef {Schemas["AuditEvent"]} AuditEvent */

/** The prefixes of audit actions, such as `secret` in `secret.delete`. */
const SUBJECTS = `auth backup cache console data_key database dead_letters domain durable_object file function group
  invocation key limits logs master_key namespace node object operator provider push restore results run secret
  signing_key token topic trigger url wallets`.split(/\s+/);
const ACTIONS = { "": "All actions", ...Object.fromEntries(SUBJECTS.map((subject) => [subject, `${subject}.*`])) };
const RESULTS = { "": "Any result", success: "Success", failure: "Failure" };
const PERIODS = {
  "": "Any time",
  "1h": "Last hour",
  "24h": "Last 24 hours",
  "7d": "Last 7 days",
  "30d": "Last 30 days",
};

/** @param {AuditEvent} event */
export const resultBadge = ({ result, error }) => badge(error || result, error ? "bad" : "good");

/** @param {AuditEvent} event */
function showRecord(event) {
  const values = facts({
    Time: format.dateTime(event.created_at),
    Namespace: event.namespace,
    Resource: event.resource,
    Result: resultBadge(event),
    Actor: event.actor,
    Label: event.actor_label,
    Address: event.ip,
    "User agent": event.user_agent,
    Request: event.request_id,
  });
  dialog(event.action, [values, event.metadata && code(JSON.stringify(JSON.parse(event.metadata), null, 2))], {
    wide: true,
  });
}

/** @param {View} view */
export default function audit(view) {
  const { current, element } = tabs(view, {
    own: can("admin") && `Only ${namespace()}`,
    all: can("operator") && "All namespaces",
  });
  const isAll = current === "all";
  const exact = (/** @type {string} */ name, /** @type {string} */ label) =>
    input(name, { placeholder: label, "aria-label": label, size: 14 });
  const controls = [
    select("action", ACTIONS, "", { "aria-label": "Action" }),
    ...(isAll ? [exact("namespace", "Namespace")] : []),
    exact("principal", "Actor"),
    exact("resource", "Resource"),
    select("result", RESULTS, "", { "aria-label": "Result" }),
    select("since", PERIODS, "", { "aria-label": "Period" }),
  ];
  const filter = () => Object.fromEntries(controls.map(({ name }) => [name, view.query.get(name)?.trim()]));

  const clear = h("a.button", { href: link("audit", { tab: current }) }, "Clear filters");
  const list = table(view, {
    label: "Audit log",
    async load(before) {
      const { events, next } = await (isAll ? view.operatorApi : view.api).get("/v1/audit", { ...filter(), before });
      return { rows: events, next };
    },
    empty: () =>
      Object.values(filter()).some(Boolean)
        ? empty("No records match", "Names must be complete.", clear)
        : empty("No records yet", "Deploys, and changes of secrets, keys and settings, are recorded here."),
    columns: [
      {
        title: "Time",
        class: "nowrap",
        cell: (event) => button(format.dateTime(event.created_at), () => showRecord(event), { kind: "link" }),
      },
      { title: "Action", class: "nowrap", cell: ({ action }) => h("span.mono", action) },
      isAll && { title: "Namespace", cell: (event) => event.namespace },
      { title: "Resource", cell: ({ resource }) => text(resource, 60) },
      { title: "Actor", cell: ({ actor, actor_label }) => text(actor_label || actor, 30) },
      { title: "Result", cell: resultBadge },
    ],
  });
  list.prepend(filters(view, controls, list.restart));
  return [
    header("Audit log", { about: "Who changed what, when and from where." }),
    can("admin") && can("operator") && element,
    list,
  ];
}
