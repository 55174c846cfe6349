// Backups: the time of the last backup, and the commands. The CLI takes backups, so the list comes from the audit log.
import { ago, can, card, code, empty, format, h, header, notice, region, table } from "../../ui.js";
import { resultBadge } from "../audit/index.js";
import { warningNotice } from "./warnings.js";

const COMMANDS = {
  "Create a backup key once, and store it outside the cluster": 'export ORAMA_BACKUP_KEY="$(openssl rand -base64 32)"',
  "Back up all namespaces to a directory or to s3://BUCKET/PREFIX": "orama backup ./backup",
  "Check the backups for corruption": "orama backup verify ./backup",
  "Restore one namespace as a copy": "orama restore ./backup --namespace NAME --as COPY",
};

/** @param {View} view */
async function lastBackup(view) {
  const { last_backup_at: at, warnings } = await view.api.get("/v1/admin/warnings");
  const relevant = warnings.filter((warning) => warning.code === "BACKUP");
  if (relevant.length) return relevant.map(warningNotice);
  if (!at) return notice("warn", "The time of the last complete backup cannot be read now.");
  return notice("good", `The last complete backup started ${format.relative(at)}, at ${format.dateTime(at)}.`);
}

/** @param {View} view */
function exportsTable(view) {
  return table(view, {
    label: "Backups",
    async load(before) {
      // A backup reads a namespace's metadata twice, but its database once.
      const query = { action: "backup.database", before, limit: 20 };
      const { events, next } = await view.operatorApi.get("/v1/audit", query);
      return { rows: events, next };
    },
    empty: empty("No backups yet", ["Run ", h("code", "orama backup"), ". It backs up each namespace."]),
    columns: [
      { title: "Namespace", cell: ({ namespace }) => namespace },
      { title: "Time", cell: ({ created_at }) => ago(created_at) },
      { title: "Client", class: "optional", cell: ({ ip }) => ip },
      { title: "Result", cell: resultBadge },
    ],
  });
}

/** @param {View} view */
export default function backups(view) {
  const exports = can("operator") && card("Backups by namespace", exportsTable(view));
  const commands = Object.entries(COMMANDS).map(([purpose, command]) => h("div.stack.tight", purpose, code(command)));
  return [
    header("Backups", { about: "The CLI takes encrypted, incremental backups while the cluster runs." }),
    region(view, () => lastBackup(view), 10_000),
    h("div.columns", exports, card("Commands", commands)),
  ];
}
