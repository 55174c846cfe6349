// A small invented shop on a running `orama dev`: functions, data and traffic for the pictures of the console.
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";

const ON_ORDERS = "triggers:\n  - topic: orders";

const receipt = (/** @type {string} */ address) => `
import { db } from "orama";
export default {
  async message({ data }) {
    const order = await db.first\`SELECT * FROM orders WHERE id = \${data.order}\`;
    console.log("rendering the receipt of order", order.id);
    await new Promise((done) => setTimeout(done, 25));
    console.log("sent to", ${address});
  },
};`;

/** Each deploy: the function's name, its settings, and its code. The second `send-receipt` has a bug. */
const DEPLOYS = [
  [
    "catalog",
    "public: true",
    `
import { db } from "orama";
export default async () => ({ products: await db.query("SELECT * FROM products") });`,
  ],
  [
    "quote-shipping",
    "internal: true",
    `
export default async ({ country }) => {
  await new Promise((done) => setTimeout(done, 10 + Math.random() * 25));
  console.log("quoted a parcel to", country);
  return { cents: 490 };
};`,
  ],
  [
    "update-stock",
    ON_ORDERS,
    `
import { db } from "orama";
export default {
  async message({ data }) {
    await db.exec("UPDATE products SET stock = stock - 1 WHERE id = ?", data.product);
    console.log("reserved product", data.product);
  },
};`,
  ],
  [
    "clean-up",
    'triggers:\n  - cron: "*/5 * * * *"',
    `
import { db } from "orama";
export default {
  async message() {
    console.log("deleting abandoned carts");
    await db.exec("DELETE FROM carts WHERE updated_at < date('now', '-30 days')");
  },
};`,
  ],
  ["send-receipt", ON_ORDERS, receipt("order.email")],
  ["send-receipt", `${ON_ORDERS}\ntimeout: 10`, receipt("order.email.toLowerCase()")],
  [
    "checkout",
    "public: true",
    `
import { db, invoke, publish } from "orama";
export default async ({ product, country, email = null }) => {
  const { cents } = await invoke("quote-shipping", { country });
  const { lastInsertId: order } = await db.exec\`INSERT INTO orders(product, country, email, total_cents)
    SELECT id, \${country}, \${email}, price_cents + \${cents} FROM products WHERE id = \${product}\`;
  console.log("created order", order);
  await publish("orders", { order, product });
  return { order };
};`,
  ],
];

const SCHEMA = `
CREATE TABLE products(id INTEGER PRIMARY KEY, name TEXT NOT NULL, price_cents INTEGER NOT NULL, stock INTEGER);
CREATE TABLE orders(id INTEGER PRIMARY KEY, product INTEGER REFERENCES products, country TEXT, email TEXT,
  total_cents INTEGER, created_at TEXT DEFAULT CURRENT_TIMESTAMP);
CREATE INDEX orders_by_product ON orders(product);
INSERT INTO products(name, price_cents, stock) VALUES ('Steel kettle', 4900, 9200), ('Linen towel', 1400, 8400),
  ('Oak tray', 3200, 7600), ('Glass jar', 650, 9900), ('Wool blanket', 8900, 6100);`;

/** @param {string} binary @param {string} home the node's working directory and `ORAMA_HOME` */
export function deploySample(binary, home) {
  const orama = (/** @type {string[]} */ ...args) =>
    execFileSync(binary, args, { cwd: home, env: { ORAMA_HOME: home }, stdio: "pipe" });
  const write = (/** @type {string} */ folder, /** @type {string} */ file, /** @type {string} */ text) => {
    mkdirSync(`${home}/${folder}`, { recursive: true });
    writeFileSync(`${home}/${folder}/${file}`, text);
  };
  write("migrations", "001_shop.sql", SCHEMA);
  orama("db", "migrate");
  for (const [name, settings, code] of DEPLOYS) {
    write(name, "function.yaml", `name: ${name}\n${settings}\n`);
    write(name, "function.js", code);
    orama("function", "deploy", name);
  }
  orama("namespace", "limits", "default", "--requests", "50/s", "--cpu", "500ms/s", "--database-bytes", "64MiB");
}

/** The nth visitor of the shop. Some order without an email address. @param {string} url @param {number} nth */
export async function visit(url, nth) {
  const invoke = (/** @type {string} */ name, /** @type {object} */ input) =>
    fetch(`${url}/v1/invoke/default/${name}`, { method: "POST", body: JSON.stringify(input) }).then((response) =>
      response.text(),
    );
  await invoke("catalog", {});
  const email = nth % 11 ? `customer${nth}@example.com` : null;
  if (nth % 3) await invoke("checkout", { product: 1 + (nth % 5), country: ["DE", "FR", "JP", "CA"][nth % 4], email });
}
