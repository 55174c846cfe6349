export const prerender = false;

export const GET = async ({ session }) => new Response((await session.get("file")) || "nobody");

export async function POST({ request, session }) {
  const { name, size } = (await request.formData()).get("file");
  session.set("file", `${name} ${size}`);
  return new Response(null, { status: 204 });
}

export async function DELETE({ session }) {
  session.destroy();
  return new Response(null, { status: 204 });
}
