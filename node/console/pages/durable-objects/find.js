// Finds one object by its id.

/**
 * The object, if it has stored data. The list is sorted by id, so it comes first after the id before its own.
 * @param {View} view @param {{ function: string, class: string, id: string }} object
 */
export async function findObject(view, { id, ...owner }) {
  if (!/^[\da-f]{64}$/.test(id)) return;
  const number = BigInt(`0x${id}`);
  const after = number > 0n ? (number - 1n).toString(16).padStart(id.length, "0") : undefined;
  const params = { ...owner, after, limit: 1 };
  const { objects } = await view.api.get("/v1/durable-objects/classes/{function}/{class}/objects", params);
  return objects.find((object) => object.id === id);
}
