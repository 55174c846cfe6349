export const GET = async ({ cookies }) => new Response(cookies.get("file") || "nobody");

export async function POST({ request, cookies }) {
  const { name, size } = (await request.formData()).get("file");
  cookies.set("file", `${name} ${size}`, { path: "/" });
  return new Response(null, { status: 204 });
}

export async function DELETE({ cookies }) {
  cookies.delete("file", { path: "/" });
  return new Response(null, { status: 204 });
}
