// Every page of the console, in the order of the sidebar.

/**
 * @typedef {object} Route
 * @property {string} path below `/console/`
 * @property {string} title
 * @property {Permission[]} needs any one of these opens the page
 * @property {() => Promise<{ default: (view: View) => Child | Promise<Child> }>} load
 * @property {string} parent its section of the sidebar, or the path of the entry that it belongs to
 */

/** @type {[Route["parent"], Route["path"], Route["title"], Route["needs"], Route["load"]][]} */
const table = [
  ["Monitor", "overview", "Overview", ["read"], () => import("../pages/overview/index.js")],
  ["Monitor", "functions", "Functions", ["read", "deploy", "invoke"], () => import("../pages/functions/index.js")],
  ["functions", "function", "Function", ["read", "deploy", "invoke"], () => import("../pages/functions/detail.js")],
  ["Monitor", "logs", "Logs", ["read"], () => import("../pages/logs/index.js")],
  ["logs", "invocation", "Invocation", ["read"], () => import("../pages/logs/invocation.js")],
  ["Monitor", "queues", "Queues", ["read"], () => import("../pages/queues/index.js")],
  ["Monitor", "workflows", "Workflows", ["read"], () => import("../pages/workflows/index.js")],
  ["Data", "database", "Database", ["read", "deploy"], () => import("../pages/database/index.js")],
  ["Data", "durable-objects", "Durable Objects", ["read"], () => import("../pages/durable-objects/index.js")],
  ["Data", "stores", "KV and R2", ["read"], () => import("../pages/stores/index.js")],
  ["Data", "files", "Files", ["read"], () => import("../pages/files/index.js")],
  ["Data", "topics", "Topics", ["read", "publish"], () => import("../pages/topics/index.js")],
  ["Security", "secrets", "Secrets", ["admin"], () => import("../pages/secrets/index.js")],
  ["Security", "access", "Access", ["read", "keys"], () => import("../pages/access/index.js")],
  ["Security", "audit", "Audit log", ["admin", "operator"], () => import("../pages/audit/index.js")],
  ["Operator", "cluster", "Cluster", ["observer"], () => import("../pages/operator/cluster.js")],
  ["Operator", "nodes", "Nodes", ["observer"], () => import("../pages/operator/nodes.js")],
  ["Operator", "groups", "Raft groups", ["observer"], () => import("../pages/operator/groups.js")],
  ["Operator", "namespaces", "Namespaces", ["observer"], () => import("../pages/operator/namespaces.js")],
  ["Operator", "backups", "Backups", ["observer"], () => import("../pages/operator/backups.js")],
];

export const SECTIONS = ["Monitor", "Data", "Security", "Operator"];

/** @type {Route[]} */
export const ROUTES = table.map(([parent, path, title, needs, load]) => ({ parent, path, title, needs, load }));
