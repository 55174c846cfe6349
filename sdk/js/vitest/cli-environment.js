// @ts-check
// Keeps the CLI away from the user's environments and credentials, which may be those of production.

/**
 * The environment of a CLI process, with no other `ORAMA_` variables than these.
 * @param {string} home A temporary directory.
 * @param {Record<string, string>} variables
 */
export function cliEnvironment(home, variables) {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("ORAMA_"));
  return { ...Object.fromEntries(inherited), ORAMA_HOME: home, ...variables };
}
