// dayjs: formats, with the time zone plugin
import dayjs from "dayjs";
import timezone from "dayjs/plugin/timezone";
import utc from "dayjs/plugin/utc";

dayjs.extend(utc);
dayjs.extend(timezone);

export default { fetch: () => new Response(dayjs("2026-06-01T12:00:00Z").add(1, "day").tz("Asia/Tokyo").format()) };
