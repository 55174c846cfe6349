import { cookies } from "next/headers";

export const GET = async () => new Response((await cookies()).get("file")?.value || "nobody");

export async function POST(request) {
  const { name, size } = (await request.formData()).get("file");
  (await cookies()).set("file", `${name} ${size}`);
  return new Response(null, { status: 204 });
}

export async function DELETE() {
  (await cookies()).delete("file");
  return new Response(null, { status: 204 });
}
