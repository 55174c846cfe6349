import { DurableObject } from "cloudflare:workers";
import { commitWith } from "orama";

export interface Env {
  SHOWS: DurableObjectNamespace<Show>;
  DB: D1Database;
  CONFIRMATIONS: Queue<Booking>;
}

export interface Booking {
  show: string;
  /** The client chooses it, and sends the same id when it retries. */
  id: string;
  seat: string;
  name: string;
}

export type Outcome = "booked" | "seat_taken" | "no_such_seat" | "id_reused";

/** The rows of the hall, each with its seats: A1 to E8. */
const ROWS = [..."ABCDE"].map((row) => Array.from({ length: 8 }, (_, index) => `${row}${index + 1}`));
const SEATS = new Set(ROWS.flat());

/** One show. It decides who gets a seat, and tells every open page. */
export class Show extends DurableObject<Env> {
  #sql = this.ctx.storage.sql;

  constructor(ctx: DurableObjectState, env: Env) {
    super(ctx, env);
    this.#sql.exec(
      "CREATE TABLE IF NOT EXISTS sold (seat TEXT PRIMARY KEY, id TEXT NOT NULL UNIQUE, name TEXT NOT NULL)",
    );
    // The pages' heartbeats get their reply without waking the object.
    ctx.setWebSocketAutoResponse(new WebSocketRequestResponsePair("ping", "pong"));
  }

  /** Sells a seat. Nothing here awaits, so no other call runs between the checks and the writes. */
  book(booking: Booking): Outcome {
    const { show, id, seat, name } = booking;
    if (!SEATS.has(seat)) return "no_such_seat";

    const [earlier] = this.#sql.exec("SELECT seat, name FROM sold WHERE id = ?", id);
    if (earlier) return earlier.seat === seat && earlier.name === name ? "booked" : "id_reused";
    const [taken] = this.#sql.exec("SELECT 1 FROM sold WHERE seat = ?", seat);
    if (taken) return "seat_taken";

    // The seat, the row in D1 and the message are one commit. If any of the three throws, none happens.
    this.ctx.storage.transactionSync(() => {
      this.#sql.exec("INSERT INTO sold (seat, id, name) VALUES (?, ?, ?)", seat, id, name);
      const insert = this.env.DB.prepare("INSERT INTO bookings (show, id, seat, name) VALUES (?, ?, ?, ?)");
      commitWith(insert.bind(show, id, seat, name));
      commitWith(this.env.CONFIRMATIONS, booking);
    });

    // These messages and the result leave only after that commit, so no page shows a booking that could be lost.
    const message = JSON.stringify({ type: "sold", seat, name });
    for (const socket of this.ctx.getWebSockets()) {
      if (socket.readyState === WebSocket.OPEN) socket.send(message);
    }
    return "booked";
  }

  /** The hall, and the name on each sold seat. */
  seats(): { rows: string[][]; sold: Record<string, string> } {
    const sold = this.#sql.exec<{ seat: string; name: string }>("SELECT seat, name FROM sold ORDER BY seat").toArray();
    return { rows: ROWS, sold: Object.fromEntries(sold.map(({ seat, name }) => [seat, name])) };
  }

  /** Accepts a WebSocket. It gets a snapshot and then every later booking, and stays open while the object hibernates. */
  fetch(): Response {
    const { 0: client, 1: server } = new WebSocketPair();
    this.ctx.acceptWebSocket(server);
    server.send(JSON.stringify({ type: "snapshot", ...this.seats() }));
    return new Response(null, { status: 101, webSocket: client });
  }

  webSocketMessage(socket: WebSocket): void {
    socket.close(1003, "This socket only sends updates.");
  }
}
