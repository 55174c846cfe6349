import { redirect } from "@sveltejs/kit";

export function load({ cookies, platform }) {
  return { text: `${platform.env.GREETING}, ${cookies.get("name") ?? "stranger"}` };
}

export const actions = {
  async default({ cookies, request }) {
    cookies.set("name", (await request.formData()).get("name"), { path: "/" });
    redirect(303, "/");
  },
};
