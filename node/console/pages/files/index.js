// The Files page: lists and uploads files.
import {
  ApiError,
  ago,
  allowCancel,
  badge,
  button,
  can,
  code,
  empty,
  field,
  fill,
  filters,
  format,
  formDialog,
  h,
  header,
  input,
  link,
  meter,
  table,
  toast,
} from "../../ui.js";
import { download, filePage, nameOf, remove } from "./file.js";

/** @param {View} view */
export default function files(view) {
  const cid = view.query.get("file");
  if (cid) return filePage(view, cid);
  const prefix = () => view.query.get("prefix") ?? "";
  const used = h("span", "Stored files of the namespace.");
  const storesLink = () => h("a", { href: link("stores") }, "KV and R2");
  let storedBytes = 0;
  let hasStores = false;

  /** The total also counts large values of KV and R2, which this page does not list. */
  function withoutFiles() {
    const advice = "Store a file from a function with storage.put(), or with the CLI:";
    const command = code("orama storage put photo.jpg");
    if (!storedBytes) return empty("No files yet", advice, command);
    const place = hasStores ? storesLink() : "unfinished R2 uploads, or in deleted data that is not yet freed";
    return empty([`The namespace's ${format.bytes(storedBytes)} is in `, place], advice, command);
  }

  /** @type {ReturnType<typeof table>} */
  const list = table(view, {
    label: "Files",
    async load(after) {
      // The API sorts by name only if `prefix` is sent. `Object()` stops the client from dropping an empty prefix.
      const params = { prefix: Object(prefix()), after, limit: 50 };
      const [{ files, next, total_bytes }, { stores }] = await Promise.all([
        view.api.get("/v1/storage/files", params),
        view.api.get("/v1/objects/stores"),
      ]);
      storedBytes = total_bytes ?? 0;
      hasStores = stores.length > 0;
      const subject = hasStores ? ["Files and the large values of ", storesLink(), " use"] : "The namespace stores";
      fill(used, subject, ` ${format.bytes(storedBytes)}.`);
      return { rows: files, next };
    },
    columns: [
      {
        title: "Name",
        class: "wide",
        cell: (file) => [
          h("a", { href: view.href({ file: file.cid }) }, nameOf(file)),
          " ",
          file.expires_at && badge("temporary", "warn"),
        ],
      },
      { title: "Size", class: "number", cell: (file) => format.bytes(file.size) },
      { title: "Stored", class: "optional", cell: (file) => ago(file.created_at) },
      {
        title: "Actions",
        class: "actions optional",
        cell: (file) => [
          button(`Download ${file.name}`, () => download(view, file), { icon: "download", kind: "icon small" }),
          can("admin") &&
            button(`Delete ${file.name}`, async () => (await remove(view, file)) && list.reload(), {
              icon: "trash",
              kind: "icon small",
            }),
        ],
      },
    ],
    empty: () =>
      prefix()
        ? empty("No name starts with this prefix", "Change or clear the prefix. It is case-sensitive.")
        : withoutFiles(),
  });
  const search = input("prefix", { type: "search", placeholder: "Name starts with", "aria-label": "Name starts with" });
  list.prepend(filters(view, search, list.restart));

  const actions =
    can("admin") && button("Upload files", () => upload(view).then(list.restart), { kind: "primary", icon: "upload" });
  return [header("Files", { about: used, actions }), list];
}

/** @param {View} view */
function upload(view) {
  const chooser = h("input", { type: "file", multiple: true, required: true });
  const progress = h("div.muted", { role: "status" });
  const fields = [
    field("Files", chooser, "Up to 1 GiB each. The same contents cannot be stored under two names."),
    field("Name prefix", input("folder", { placeholder: "avatars/" }), "Optional."),
    progress,
  ];
  /** @param {Record<string, string>} values @param {AbortSignal} closed */
  async function send({ folder }, closed) {
    const selected = [...(chooser.files ?? [])];
    const invalid = selected.find((file) => file.size > 2 ** 30 || new Blob([folder, file.name]).size > 255);
    if (invalid)
      throw new Error(`${invalid.name}: a file may have 1 GiB, and its name 255 bytes. Nothing was uploaded.`);
    const duplicates = [];
    for (const [at, file] of selected.entries()) {
      const count = `Uploaded ${at - duplicates.length} of ${format.plural(selected.length, "file")}.`;
      /** @param {number} fraction */
      function onProgress(fraction) {
        fill(progress, count, meter(fraction, file.name));
        // After the last byte, the node stores the file even without its client.
        allowCancel(progress, fraction < 1);
      }
      onProgress(0);
      const body = new FormData();
      body.append("file", file);
      const params = { name: folder + file.name, keep_name: 1 };
      try {
        await view.api.until(closed).send("POST", "/v1/storage/upload", { params, body, onProgress });
      } catch (error) {
        if (!(error instanceof ApiError && error.code === "CONFLICT")) throw error;
        duplicates.push(`${file.name}: ${error.message}`);
      }
    }
    fill(progress, `Uploaded ${selected.length - duplicates.length} of ${format.plural(selected.length, "file")}.`);
    if (duplicates.length) throw new Error(duplicates.join("\n"));
    toast(`Uploaded ${format.plural(selected.length, "file")}`);
  }
  return formDialog("Upload files", fields, "Upload", send);
}
