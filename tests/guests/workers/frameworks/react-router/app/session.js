import { createCookieSessionStorage } from "react-router";

const { getSession, commitSession, destroySession } = createCookieSessionStorage({ cookie: { secrets: ["secret"] } });
const setCookie = async (text) => new Response(null, { status: 204, headers: { "set-cookie": await text } });

export const loader = async ({ request }) =>
  new Response((await getSession(request.headers.get("cookie"))).get("file") ?? "nobody");

export async function action({ request }) {
  const session = await getSession(request.headers.get("cookie"));
  if (request.method === "DELETE") return setCookie(destroySession(session));
  const { name, size } = (await request.formData()).get("file");
  session.set("file", `${name} ${size}`);
  return setCookie(commitSession(session));
}
