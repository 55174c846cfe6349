// Shopping lists: the API of the web app in `public/`, and the nightly cleanup. Every request is safe to retry.
import { caller, db, fail, publish, push, storage, type Handlers } from "orama";

export default {
  async fetch(request) {
    const path = new URL(request.url).pathname;
    if (!path.startsWith("/api/")) fail(404, "no such page");
    const me = caller().subject ?? fail(401, "log in first");
    const json = () => request.json().catch(() => fail(400, "the body must be JSON"));
    const route = `${request.method} ${path}`;
    if (route === "GET /api/lists") return Response.json({ me, lists: await lists(me) });
    if (route === "POST /api/shares") return share(me, await json()).then(() => notify(me));
    const [, owner, id, picture] =
      /^PUT \/api\/lists\/([^/]+)\/items\/([^/]{1,64})(\/picture)?$/.exec(route) ?? fail(404, "no such request");
    if (me !== owner && !(await db.first`SELECT 1 FROM shares WHERE owner = ${owner} AND guest = ${me}`))
      fail(403, "this list is not shared with you");
    await (picture ? setPicture(owner, id, await request.blob()) : putItem(owner, id, await json()));
    return notify(owner);
  },

  /** Deletes items that were bought more than a day ago, and the items and shares of deleted users. */
  async message() {
    const { rows } = await db.exec`DELETE FROM items
      WHERE bought < unixepoch() - 24 * 60 * 60 OR owner NOT IN (SELECT 'user_' || id FROM people)
      RETURNING owner, picture`;
    const shares = await db.exec`WITH users AS (SELECT 'user_' || id FROM people)
      DELETE FROM shares WHERE owner NOT IN users OR guest NOT IN users RETURNING guest`;
    for (const { guest } of shares.rows) await notify(guest);
    for (const { picture } of rows) await forgetPicture(picture);
    for (const owner of new Set(rows.map((row) => row.owner))) await notify(owner);
  },
} satisfies Handlers;

/** The caller's own list, and the lists that other users share with the caller. */
async function lists(me: string) {
  const lists = await db.query`SELECT 'user_' || id AS owner, email FROM people
    WHERE id = substr(${me}, 6) OR id IN (SELECT substr(owner, 6) FROM shares WHERE guest = ${me}) ORDER BY owner != ${me}, email`;
  for (const list of lists)
    list.items =
      await db.query`SELECT id, text, bought, picture_url FROM items WHERE owner = ${list.owner} ORDER BY rowid`;
  return lists;
}

/** Adds an item or ticks it off. */
async function putItem(owner: string, id: string, item: { text?: unknown; bought?: unknown } | null) {
  const text = typeof item?.text === "string" ? item.text.trim() : "";
  if (!text || text.length > 200) fail(400, "an item has a text of 1 to 200 characters");
  await db.exec`INSERT INTO items(id, owner, text, bought) VALUES (${id}, ${owner}, ${text}, iif(${item?.bought === true}, unixepoch(), NULL))
    ON CONFLICT (id) DO UPDATE SET text = excluded.text, bought = excluded.bought WHERE owner = ${owner}`;
}

async function setPicture(owner: string, id: string, picture: Blob) {
  // A type that can contain scripts, such as SVG, would run them on this site's origin.
  if (!["image/jpeg", "image/png", "image/webp"].includes(picture.type)) fail(415, "a picture is JPEG, PNG or WebP");
  const before =
    (await db.first`SELECT picture FROM items WHERE id = ${id} AND owner = ${owner}`) ?? fail(404, "no such item");
  const cid = await storage.put("picture", picture);
  await db.exec`UPDATE items SET picture = ${cid}, picture_url = ${await storage.url(cid, { type: picture.type })} WHERE id = ${id}`;
  await forgetPicture(before.picture);
}

/** Deletes a picture unless another item uses it: identical uploads share one file. */
async function forgetPicture(cid: string | null) {
  if (cid && !(await db.first`SELECT 1 FROM items WHERE picture = ${cid}`)) await storage.delete(cid, { shared: true });
}

async function share(me: string, body: { email?: unknown } | null) {
  const found =
    await db.first`SELECT 'user_' || id AS guest FROM people WHERE email = ${String(body?.email).trim()} COLLATE NOCASE`;
  const { guest } = found ?? fail(404, "nobody has signed up with this address");
  const { rowsAffected } = await db.exec`INSERT OR IGNORE INTO shares VALUES (${me}, ${guest})`;
  // Sharing succeeds even if the push notification fails.
  if (rowsAffected > 0)
    await push(guest, { title: "Shopping list", body: "A list was shared with you" }).catch(console.error);
}

/** Notifies the browsers of everyone who can see a list that it has changed. */
async function notify(owner: string) {
  for (const {
    person,
  } of await db.query`SELECT guest AS person FROM shares WHERE owner = ${owner} UNION SELECT ${owner}`)
    await publish(`list:${person}`, "changed");
  return Response.json({ ok: true });
}
