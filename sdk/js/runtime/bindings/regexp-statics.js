// `RegExp.$1` and similar legacy properties, which QuickJS lacks. Replacing `exec` slows down every match, so this
// file is packed only with code that mentions one of them.
const { exec } = RegExp.prototype;
let groups = [""];
let input = "";
let index = 0;

/** @param {string} text */
RegExp.prototype.exec = function (text) {
  const match = exec.call(this, text);
  if (match) {
    // A copy, because the caller may change the array.
    groups = match.slice();
    ({ input, index } = match);
  }
  return match;
};

const getters = {
  lastMatch: () => groups[0],
  leftContext: () => input.slice(0, index),
  rightContext: () => input.slice(index + groups[0].length),
};
for (let group = 1; group <= 9; group++) getters[`$${group}`] = () => groups[group] ?? "";
for (const [name, get] of Object.entries(getters)) Object.defineProperty(RegExp, name, { get, configurable: true });
