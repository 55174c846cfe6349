// date-fns: arithmetic and localized formats
import { addMonths, format, formatDistance } from "date-fns";
import { de } from "date-fns/locale";

const day = new Date(2026, 0, 31);

export default {
  fetch: () =>
    Response.json([format(addMonths(day, 1), "PPPP", { locale: de }), formatDistance(day, new Date(2026, 3, 1))]),
};
