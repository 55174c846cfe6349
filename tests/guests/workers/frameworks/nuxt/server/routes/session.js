export default defineEventHandler(async (event) => {
  const session = await useSession(event, { password: "a secret of more than thirty-two characters" });
  if (event.method === "POST") {
    const [{ filename, data }] = await readMultipartFormData(event);
    await session.update({ file: `${filename} ${data.length}` });
  }
  if (event.method === "DELETE") await session.clear();
  return session.data.file ?? "nobody";
});
