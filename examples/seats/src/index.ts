import type { Booking, Env, Outcome } from "./show.ts";

export { Show } from "./show.ts";

const SHOW_PATH = /^\/api\/shows\/([\w-]+)\/(seats|live|bookings\/([\w-]{1,64}))$/;
const MAX_NAME_LENGTH = 40;
const REJECTIONS: Record<Exclude<Outcome, "booked">, [status: number, message: string]> = {
  seat_taken: [409, "Someone else has booked this seat."],
  id_reused: [409, "Another booking has this id."],
  no_such_seat: [400, "The hall has no such seat."],
};

function failure(status: number, error: string): Response {
  return Response.json({ error }, { status });
}

async function route(request: Request, env: Env): Promise<Response> {
  const { pathname } = new URL(request.url);
  if (request.method === "GET" && pathname === "/api/shows") {
    const { results } = await env.DB.prepare("SELECT id, title FROM shows ORDER BY rowid").all();
    return Response.json(results);
  }

  const [, show, resource, bookingId] = SHOW_PATH.exec(pathname) ?? [];
  // Without this check, any visitor could create objects by making up names.
  const exists = show && (await env.DB.prepare("SELECT 1 FROM shows WHERE id = ?").bind(show).first());
  if (!exists) return failure(404, "Not found.");

  if (request.method === "PUT" && bookingId) return book(request, env, show, bookingId);
  if (request.method === "GET" && resource === "seats") return Response.json(await env.SHOWS.getByName(show).seats());
  if (request.method === "GET" && resource === "live") {
    if (request.headers.get("Upgrade")?.toLowerCase() !== "websocket") return failure(426, "Use a WebSocket.");
    return env.SHOWS.getByName(show).fetch(request);
  }
  return failure(405, "Method not allowed.");
}

async function book(request: Request, env: Env, show: string, id: string): Promise<Response> {
  const body = await request.json<{ seat?: unknown; name?: unknown } | null>().catch(() => null);
  const seat = body?.seat;
  const name = typeof body?.name === "string" ? body.name.trim().toWellFormed() : "";
  if (typeof seat !== "string" || name === "" || name.length > MAX_NAME_LENGTH) {
    return failure(400, `A booking needs a seat, and a name of 1 to ${MAX_NAME_LENGTH} characters.`);
  }
  const booking = { show, id, seat, name };
  const outcome = await env.SHOWS.getByName(show).book(booking);
  return outcome === "booked" ? Response.json(booking) : failure(...REJECTIONS[outcome]);
}

export default {
  async fetch(request, env) {
    try {
      return await route(request, env);
    } catch (error) {
      // The object has moved or is busy. A booking may have been made, which the client learns by sending it again.
      const { retryable, overloaded } = error as { retryable?: boolean; overloaded?: boolean };
      if (retryable || overloaded) return failure(503, "Try again.");
      throw error;
    }
  },

  /** Records a confirmation where a real shop would send an email. A message can arrive twice, with the same id. */
  async queue(batch, env) {
    const insert = env.DB.prepare(
      "INSERT INTO confirmations (message_id, show, booking_id, text) VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING",
    );
    await env.DB.batch(
      batch.messages.map(({ id, body }) => insert.bind(id, body.show, body.id, `${body.name} has seat ${body.seat}.`)),
    );
  },
} satisfies ExportedHandler<Env, Booking>;
