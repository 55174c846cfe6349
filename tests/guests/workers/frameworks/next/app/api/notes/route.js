import { getCloudflareContext } from "@opennextjs/cloudflare";
import { revalidatePath } from "next/cache";

// Routes are loaded by their first request, so they may read secrets and random numbers here.
const token = process.env.TOKEN;
const instance = crypto.randomUUID();

export async function GET() {
  return Response.json({ note: await getCloudflareContext().env.NOTES.get("note"), token, id: instance.length });
}

export async function POST(request) {
  await getCloudflareContext().env.NOTES.put("note", await request.text());
  revalidatePath("/cached");
  return new Response(null, { status: 204 });
}
