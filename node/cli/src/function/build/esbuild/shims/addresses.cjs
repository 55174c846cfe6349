// `isIP` of `node:net`. unenv's accepts 999.0.0.1, and rejects most IPv6 addresses.
const isIPv4 = (/** @type {unknown} */ text) => /^((25[0-5]|(2[0-4]|1\d|[1-9])?\d)\.){4}$/.test(`${text}.`);

/** @param {unknown} text */
function isIPv6(text) {
  const address = /^([\da-f:.]+)(%[\da-z.:-]+)?$/i.exec(`${text}`)?.[1];
  return address !== undefined && URL.canParse(`http://[${address}]`);
}

module.exports = { isIPv4, isIPv6, isIP: (/** @type {unknown} */ text) => (isIPv4(text) ? 4 : isIPv6(text) ? 6 : 0) };
