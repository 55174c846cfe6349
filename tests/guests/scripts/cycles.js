// For tests/functions/scripts/engine.rs. Each invocation drops 1.25 MiB in reference cycles of five kinds.
const buffer = () => new Uint8Array(1 << 18).fill(1);

function cycle(fields) {
  fields.self = fields;
  return fields;
}

// These objects are in the snapshot, and so are frozen: only a full collection scans them.
const cycles = Array.from({ length: 1000 }, () => cycle({}));
const leaves = Array.from({ length: 1000 }, () => ({}));
const firstCycle = new WeakRef(cycles[0]);
const firstLeaf = new WeakRef(leaves[0]);
const root = { recent: [] };
let served = 0;

export default function () {
  cycle({ data: buffer() });

  // The replacements are frozen by a later collection.
  cycles.shift().data = buffer();
  cycles.push(cycle({}));
  cycle({ leaf: leaves.shift() }).leaf.data = buffer();
  leaves.push({});

  // The key stays alive, and the map becomes garbage.
  cycle(new WeakMap()).set(root, cycle({ data: buffer() }));

  // Only a frozen object refers to these, and they must survive.
  root.recent.push(cycle({ root, data: buffer(), number: ++served }));
  const oldest = root.recent.length > 3 ? root.recent.shift() : root.recent[0];
  const isIntact = oldest.self.data[0] === 1 && oldest.number === Math.max(1, served - 3);

  return { served, isIntact, isCollected: !firstCycle.deref() && !firstLeaf.deref() };
}
