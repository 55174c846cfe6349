export default defineEventHandler(async (event) => {
  if (event.method === "POST") {
    setCookie(event, "name", (await readBody(event)).name);
    return sendRedirect(event, "/", 303);
  }
  return { text: `${process.env.GREETING}, ${getCookie(event, "name") ?? "stranger"}` };
});
