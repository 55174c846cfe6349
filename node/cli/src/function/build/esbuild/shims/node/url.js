// unenv's `node:url`, whose conversions of domains neither normalise nor validate.
import original from "unenv/node/url";

export * from "unenv/node/url";

export const domainToASCII = (/** @type {string} */ domain) =>
  /@|:[^\]]*$/.test(domain) ? "" : (URL.parse(`http://${domain}`)?.hostname ?? "");
export const domainToUnicode = (/** @type {string} */ domain) => original.domainToUnicode(domainToASCII(domain));

/** Without unenv's warning, which Node.js does not print for packages either. @param {any} url @param {boolean[]} flags */
export function parse(url, ...flags) {
  if (url instanceof original.Url) return url;
  const parsed = new original.Url();
  parsed.parse(url, ...flags);
  return parsed;
}

export default { ...original, parse, domainToASCII, domainToUnicode };
