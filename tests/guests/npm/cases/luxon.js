// luxon: time zones, daylight saving time and localized formats
import { DateTime } from "luxon";

export default {
  fetch() {
    const time = DateTime.fromISO("2026-03-07T17:30:00Z").setZone("America/New_York").plus({ days: 1 });
    const german = time.setZone("Europe/Berlin").setLocale("de");
    return Response.json([
      time.toISO(),
      time.toLocaleString(DateTime.DATE_FULL),
      german.toFormat("cccc, d. LLLL HH:mm"),
    ]);
  },
};
