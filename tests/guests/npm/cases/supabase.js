// @supabase/supabase-js: select and insert rows
import { createClient } from "@supabase/supabase-js";

export default {
  async fetch(_request, env) {
    const supabase = createClient(env.SERVICE_URL, env.API_KEY);
    const selected = await supabase.from("countries").select("id, name").eq("id", 1).throwOnError();
    const inserted = await supabase.from("countries").insert({ name: "Mordor" }).select().throwOnError();
    return Response.json([selected.data, inserted.data]);
  },
};
