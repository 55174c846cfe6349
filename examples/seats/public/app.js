// The seat map. Names are only ever assigned to `textContent` and `title`, so markup in them stays text.
import { request, stayConnected } from "./network.js";

/** @typedef {{ id: string, seat: string, name: string, isConfirmed: boolean }} Booking */

/** @param {string} id */
const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const form = /** @type {HTMLFormElement} */ (element("booking"));
const nameField = /** @type {HTMLInputElement} */ (element("name"));
const seatTemplate = /** @type {HTMLTemplateElement} */ (element("seat"));

/** @type {{ id: string, title: string }[]} */
const shows = (await request("/api/shows")).body;
const show = shows.find(({ id }) => id === new URLSearchParams(location.search).get("show")) ?? shows[0];
const storageKey = `bookings:${show.id}`;

/** @type {Booking[]} This tab's bookings. They are stored before they are sent, so a reload continues to retry them. */
let bookings = JSON.parse(sessionStorage.getItem(storageKey) ?? "[]");
/** @type {Record<string, string>} The name on each sold seat. */
let sold = {};

/** @param {string} text */
function announce(text) {
  element("messages").prepend(Object.assign(document.createElement("li"), { textContent: text }));
}

function drawShows() {
  document.title = `${show.title}: book a seat`;
  element("title").textContent = show.title;
  for (const { id, title } of shows) {
    const link = Object.assign(document.createElement("a"), { href: `?show=${id}`, textContent: title });
    if (id === show.id) link.ariaCurrent = "page";
    element("shows").append(link);
  }
}

/** @param {string[][]} rows */
function drawHall(rows) {
  for (const seats of rows) {
    const row = Object.assign(document.createElement("div"), { className: "row" });
    for (const seat of seats) {
      const label = /** @type {HTMLElement} */ (seatTemplate.content.children[0].cloneNode(true));
      const { radio, number } = partsOf(label);
      label.id = radio.value = number.textContent = seat;
      row.append(label);
    }
    element("hall").append(row);
  }
}

/** @param {Element} label */
function partsOf(label) {
  const [radio, number, caption] = label.children;
  return { radio: /** @type {HTMLInputElement} */ (radio), number, caption };
}

/** @param {string} seat */
function describe(seat) {
  const booking = bookings.find((booking) => booking.seat === seat);
  if (booking?.isConfirmed) return { state: "mine", text: booking.name };
  if (booking) return { state: "pending", text: "Booking…" };
  return seat in sold ? { state: "sold", text: sold[seat] } : { state: "free", text: "Free" };
}

/** Updates the seats in place, which keeps the selection and the focus. */
function render() {
  for (const label of element("hall").querySelectorAll("label")) {
    const { radio, caption } = partsOf(label);
    const { state, text } = describe(label.id);
    label.dataset.state = state;
    label.title = caption.textContent = text;
    radio.disabled = state !== "free";
    if (radio.checked && radio.disabled) {
      radio.checked = false;
      if (state === "sold") announce(`Someone else has just booked ${label.id}. Choose another seat.`);
    }
  }
  element("free").textContent = `(${form.querySelectorAll("[data-state=free]").length} free)`;
}

function saveBookings() {
  sessionStorage.setItem(storageKey, JSON.stringify(bookings));
  render();
}

/**
 * Sends a booking until its outcome is known. Every attempt has the same id, so it is made at most once.
 * @param {Booking} booking
 */
async function send(booking) {
  const { id, seat, name } = booking;
  const { ok, body } = await request(`/api/shows/${show.id}/bookings/${id}`, {
    method: "PUT",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ seat, name }),
  });
  if (ok) booking.isConfirmed = true;
  else bookings = bookings.filter((other) => other !== booking);
  announce(ok ? `Seat ${seat} is yours.` : `Seat ${seat} was not booked. ${body.error}`);
  saveBookings();
}

/** @param {boolean} isLive */
function showConnection(isLive) {
  const status = element("connection");
  const text = isLive ? "Live" : "Reconnecting… The map may be out of date.";
  // Screen readers announce every assignment.
  if (status.textContent !== text) status.textContent = text;
  status.classList.toggle("live", isLive);
}

/** Each connection begins with a snapshot, which covers whatever happened while the page was disconnected. */
function onMessage(message) {
  if (message.type === "snapshot") {
    if (!element("hall").hasChildNodes()) drawHall(message.rows);
    sold = message.sold;
    showConnection(true);
  } else {
    sold[message.seat] = message.name;
  }
  render();
}

form.addEventListener("submit", (event) => {
  event.preventDefault();
  const seat = new FormData(form).get("seat");
  if (typeof seat !== "string") return;
  // `crypto.randomUUID` would need HTTPS.
  const id = crypto.getRandomValues(new BigUint64Array(2)).join("-");
  const booking = { id, seat, name: nameField.value.trim(), isConfirmed: false };
  bookings.push(booking);
  saveBookings();
  send(booking);
});

drawShows();
stayConnected(`/api/shows/${show.id}/live`, onMessage, () => showConnection(false));
for (const booking of bookings) {
  if (!booking.isConfirmed) send(booking);
}
