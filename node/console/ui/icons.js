// Line icons on a grid of 16 by 16. A page's icon is named after its path.
import { svg } from "../core/dom.js";

const CIRCLE = "M2 8a6 6 0 1 0 12 0A6 6 0 1 0 2 8";
const KEY = "M2 11a3 3 0 1 0 6 0 3 3 0 1 0-6 0M7.2 8.8 13.5 2.5M11 5l2 2";

/** @type {Record<string, string>} */
const PATHS = {
  overview: "M2.5 2.5h4v5h-4zM9.5 2.5h4v3h-4zM2.5 10.5h4v3h-4zM9.5 8.5h4v5h-4z",
  functions: "M5 4 1.5 8 5 12M11 4l3.5 4-3.5 4M9 3 7 13",
  logs: "M2.5 4h1M6 4h7.5M2.5 8h1M6 8h7.5M2.5 12h1M6 12h5",
  queues: "M2 9l2-6h8l2 6v4H2zM2 9h3.5l1 2h3l1-2H14",
  workflows: "M2 2.5h5v4H2zM9 9.5h5v4H9zM4.5 6.5v5H9",
  database: "M3 4c0-2.7 10-2.7 10 0S3 6.7 3 4v8c0 2.7 10 2.7 10 0V4M3 8c0 2.7 10 2.7 10 0",
  "durable-objects": "M8 1.5l5.5 3v7l-5.5 3-5.5-3v-7zM2.5 4.5 8 7.5l5.5-3M8 7.5v7",
  stores: "M2.5 4c0-2.7 11-2.7 11 0s-11 2.7-11 0L4 12.5c.4 2 7.6 2 8 0L13.5 4",
  files: "M3.5 2h6l3 3v9h-9zM9.5 2v3h3",
  topics:
    "M8 8h.01M5.5 5.5a3.5 3.5 0 0 0 0 5M10.5 5.5a3.5 3.5 0 0 1 0 5M3.5 3.5a6.4 6.4 0 0 0 0 9M12.5 3.5a6.4 6.4 0 0 1 0 9",
  secrets: "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2",
  access: KEY,
  "sign-in": KEY,
  audit: "M8 1.5l5.5 2v4c0 3.5-2.5 6-5.5 7-3-1-5.5-3.5-5.5-7v-4zM5.8 8l1.6 1.6 2.8-3.2",
  cluster: "M1.5 8h3l2-5 3 10 2-5h3",
  nodes: "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h.01M4.5 11.25h.01",
  groups: "M6 2h4v3.5H6zM1.5 10.5h4V14h-4zM10.5 10.5h4V14h-4zM8 5.5V8M3.5 10.5V8h9v2.5",
  namespaces: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
  backups: "M2 3h12v3H2zM3 6v7.5h10V6M6.5 9h3",
  menu: "M2 4h12M2 8h12M2 12h12",
  sidebar: "M2 3h12v10H2zM6 3v10",
  theme: `${CIRCLE}M8 2v12M8 5h5M8 8h6M8 11h5`,
  "sign-out": "M6.5 2.5h-4v11h4M6.5 8H14M11 5l3 3-3 3",
  warning: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5h.01",
  info: `${CIRCLE}M8 7.5V11M8 5.2h.01`,
  check: "M3 8.5l3.5 3.5L13 4.5",
  copy: "M5.5 5.5h8v8h-8zM2.5 10.5v-8h8",
  plus: "M8 3v10M3 8h10",
  close: "M4 4l8 8M12 4l-8 8",
  edit: "M2.5 13.5l.7-3L11 2.7 13.3 5l-7.8 7.8z",
  trash: "M2.5 4h11M6 4V2h4v2M4 4l.5 10h7L12 4",
  download: "M8 2v8M5 7l3 3 3-3M2.5 13.5h11",
  upload: "M8 10V2M5 5l3-3 3 3M2.5 13.5h11",
  play: "M4.5 2.5v11L13 8z",
  pause: "M5.5 3v10M10.5 3v10",
  retry: "M13.5 2.5v3.5H10M13.3 6A5.6 5.6 0 1 0 13.3 10",
  undo: "M5.5 2.5 2.5 5.5l3 3M2.5 5.5h7a4 4 0 0 1 0 8H6",
};

/** @param {string} name */
export const icon = (name) =>
  svg("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": "true" }, svg("path", { d: PATHS[name] }));
