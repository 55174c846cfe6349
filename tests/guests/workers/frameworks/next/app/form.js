"use client";
import { useEffect, useState } from "react";
import { rename } from "./actions.js";

export default function Form() {
  const [isHydrated, setHydrated] = useState(false);
  useEffect(() => setHydrated(true), []);
  return (
    <form action={rename} data-hydrated={isHydrated}>
      <input name="name" />
      <button type="submit">Rename</button>
    </form>
  );
}
