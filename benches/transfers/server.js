// The HTTP server of both baselines, on Node.js. It takes the port as its argument.
const { readFileSync } = require("node:fs");
const { createServer } = require("node:http");

/**
 * @typedef {{ from: number, to: number, cents: number }} Transfer
 *
 * @typedef {object} Bank
 * @property {string} version The name and version of the database.
 * @property {(transfer: Transfer) => void | Promise<void>} transfer Returns when the commit is durable.
 * @property {() => number[] | Promise<number[]>} balances All balances, ordered by account.
 * @property {() => number} conflicts The number of transactions that were rolled back and retried.
 */

exports.schema = readFileSync(`${__dirname}/schema.sql`, "utf8");

/**
 * @param {Bank} bank
 * @param {string} route
 * @param {string} body
 * @returns {Promise<unknown>}
 */
async function handle(bank, route, body) {
  switch (route) {
    case "POST /transfers":
      await bank.transfer(JSON.parse(body));
      return true;
    case "GET /balances":
      return bank.balances();
    case "GET /conflicts":
      return bank.conflicts();
    case "GET /version":
      return bank.version;
    default:
      throw new Error(`unknown route ${route}`);
  }
}

/** @param {Bank} bank */
exports.serve = (bank) => {
  const server = createServer((request, response) => {
    let body = "";
    request.on("data", (chunk) => {
      body += chunk;
    });
    request.on("end", async () => {
      try {
        const result = await handle(bank, `${request.method} ${request.url}`, body);
        response.setHeader("Content-Type", "application/json");
        response.end(JSON.stringify(result));
      } catch (error) {
        response.statusCode = 500;
        response.end(String(error));
      }
    });
  });
  server.listen(Number(process.argv[2]), "127.0.0.1");
};
