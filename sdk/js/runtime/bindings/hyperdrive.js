// A Hyperdrive binding: the parts of a connection string that is stored as a secret. Drivers connect directly.
import { processEnvironment } from "../environment.js";
import { URL } from "../url.js";

/** @param {{ secret: string }} options */
export default function hyperdrive({ secret }) {
  function url() {
    if (URL.canParse(processEnvironment[secret])) return new URL(processEnvironment[secret]);
    throw new Error(`Hyperdrive needs a URL: orama secrets set ${secret} postgres://USER:PASSWORD@HOST/DATABASE`);
  }
  function connectionString() {
    const { href, protocol, search, searchParams } = url();
    const isChosen = !protocol.startsWith("postgres") || searchParams.has("sslmode") || searchParams.has("ssl");
    return isChosen ? href : `${href}${search ? "&" : "?"}sslmode=require`;
  }
  const port = () => Number(url().port) || (url().protocol === "mysql:" ? 3306 : 5432);
  // These are not enumerable, so that logging the binding does not reveal the password.
  return Object.create(Object.prototype, {
    connectionString: { get: connectionString },
    host: { get: () => url().hostname },
    port: { get: port },
    user: { get: () => decodeURIComponent(url().username) },
    password: { get: () => decodeURIComponent(url().password) },
    database: { get: () => decodeURIComponent(url().pathname.slice(1)) },
  });
}
