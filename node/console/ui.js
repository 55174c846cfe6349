// Everything that pages use.
export { ApiError, parseJson, sleep, toJson, url } from "./core/api.js";
export * from "./core/dom.js";
export * as format from "./core/format.js";
export { can, draft, memory, namespace, saveDraft, signIn } from "./core/session.js";
export { link } from "./core/view.js";
export * from "./ui/chart.js";
export * from "./ui/dialog.js";
export * from "./ui/form.js";
export * from "./ui/icons.js";
export * from "./ui/page.js";
export * from "./ui/table.js";
export * from "./ui/text.js";
