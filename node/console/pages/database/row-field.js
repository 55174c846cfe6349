// The field for one column of a row: a type, and a value of that type.
import { button, fill, format, h, messageOf, saveFile, select, text, textarea } from "../../ui.js";
import { fromInput, toInput } from "./cells.js";
import { constraints } from "./schema.js";
import { preferredType } from "./selection.js";

const TYPES = { null: "NULL", text: "Text", integer: "Integer", real: "Real", blob: "BLOB (hex)" };
/** Longer values would make a text area slow, so they can only be downloaded or replaced from a file. */
const EDITABLE_BYTES = 32 * 1024;
/** The largest value that fits in a request together with its statement. */
const FILE_BYTES = 900 * 1024;

/**
 * Gives each line that was not edited its line break back, because a text area turns all of them into LF.
 * @param {string} edited @param {string} original
 */
function withLineBreaks(edited, original) {
  const breaks = [...(original.match(/\r\n?|\n/g) ?? [])];
  const lines = original.split(/\r\n?|\n/);
  const byLine = Map.groupBy(breaks, (_, at) => lines[at]);
  const usual = breaks.includes("\r\n") && !breaks.includes("\n") ? "\r\n" : "\n";
  const parts = edited.split("\n");
  return parts.map((line, at) => (at < parts.length - 1 ? line + (byLine.get(line)?.shift() ?? usual) : line)).join("");
}

/**
 * @param {import("./schema.js").TableColumn} column
 * @param {import("./cells.js").Cell | undefined} original absent in a new row
 * @param {boolean} canEdit
 */
export function valueField(column, original, canEdit) {
  const { name } = column;
  const isLocked = !canEdit || column.hidden > 0;
  // Control names have a prefix, so that a column named `classList` does not shadow that property of the form.
  const type = select(`type:${name}`, original ? TYPES : { default: "Default", ...TYPES }, original?.type, {
    "aria-label": `Type of ${name}`,
    disabled: isLocked,
  });
  const area = textarea(`value:${name}`, "", { rows: 1, dir: "auto", "aria-label": `Value of ${name}` });
  const file = h("input", { type: "file", hidden: true });
  const tools = h("div.row.muted");
  /** The exact value until the user edits it. Reading it back from the text area would alter its line breaks. */
  let exactValue = original;

  /** @param {typeof exactValue} cell */
  function setExactValue(cell) {
    exactValue = cell;
    const isLong = (cell?.bytes ?? 0) > EDITABLE_BYTES;
    area.readOnly = isLocked || isLong;
    if (cell) area.value = toInput(cell).slice(0, isLong ? 200 : undefined);
    area.placeholder =
      { null: "NULL", default: column.dflt_value ?? (column.pk || column.hidden ? "Automatic" : "NULL") }[type.value] ??
      "Empty";
    const download = () =>
      saveFile(name, cell?.type === "blob" ? Uint8Array.fromBase64(String(cell.value)) : String(cell?.value));
    const hasFile = isLong || type.value === "blob";
    fill(
      tools,
      isLong && `Showing the start of ${format.bytes(cell?.bytes ?? 0)}.`,
      hasFile && cell && button("Download", download, { kind: "link", label: `Download ${name}` }),
      hasFile &&
        !isLocked &&
        button("Load from file", () => file.click(), { kind: "link", label: `Load from file: ${name}` }),
    );
  }

  area.addEventListener("input", () => {
    if (type.value === "null" || type.value === "default") type.value = preferredType(column) ?? "text";
    // A DECIMAL column stores 10.00 as an integer, which must not keep the user from entering 10.5.
    if (type.value === "integer" && preferredType(column) !== "integer" && area.value.includes("."))
      type.value = "real";
    setExactValue(undefined);
  });
  type.addEventListener("change", () => {
    // Clears the text for NULL, for the default, and for a truncated preview, which must not be saved as the value.
    if (area.readOnly || type.value === "null" || type.value === "default") area.value = "";
    setExactValue(type.value === original?.type && !area.value ? original : undefined);
  });
  file.addEventListener("change", async () => {
    const upload = file.files?.[0];
    file.value = "";
    if (!upload) return;
    try {
      if (upload.size > FILE_BYTES) throw new Error(`A file may have at most ${format.bytes(FILE_BYTES)}.`);
      const bytes = await upload.bytes();
      const value = type.value === "blob" ? bytes.toBase64() : new TextDecoder("utf-8", { fatal: true }).decode(bytes);
      setExactValue({ type: type.value, value, bytes: upload.size });
    } catch (error) {
      tools.append(h("span.bad.toned", { role: "alert" }, messageOf(error)));
    }
  });
  setExactValue(original);

  function cell() {
    try {
      const before = original?.type === "text" ? String(original.value) : "";
      return exactValue ?? fromInput(type.value, withLineBreaks(area.value, before));
    } catch (error) {
      area.focus();
      throw new Error(`${name}: ${messageOf(error)}`);
    }
  }

  const about = [column.type, ...constraints(column)].filter(Boolean).join(" · ");
  const label = h("div", h("div.mono", text(name, 60)), h("small.muted", about));
  const element = h("div.value", label, type, h("div", area, tools, file));
  return { name, element, cell, isEdited: () => (original ? exactValue !== original : type.value !== "default") };
}
