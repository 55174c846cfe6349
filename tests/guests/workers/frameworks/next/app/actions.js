"use server";
import { cookies } from "next/headers";

export async function rename(form) {
  (await cookies()).set("name", form.get("name"));
}
