// papaparse: parse and write CSV
import Papa from "papaparse";

export default {
  fetch() {
    const { data } = Papa.parse('name,age\n"Lovelace, Ada",36', { header: true, dynamicTyping: true });
    return Response.json([data, Papa.unparse(data)]);
  },
};
