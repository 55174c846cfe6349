// unenv's `EventEmitter` is a class, but older packages inherit from it with `EventEmitter.call(this)`.
const Original = require("unenv/node/events").default;

function EventEmitter(options) {
  if (!Object.hasOwn(this, "_events")) Object.assign(this, new Original(options));
}
Object.assign(EventEmitter, { EventEmitter, prototype: Original.prototype });
// In Node these are aliases. unenv's call the other name, which never ends in a stream that overrides both.
Object.assign(Original.prototype, { on: Original.prototype.addListener, off: Original.prototype.removeListener });

module.exports = Object.setPrototypeOf(EventEmitter, Original);
