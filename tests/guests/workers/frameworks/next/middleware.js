import { NextResponse } from "next/server";

export function middleware(request) {
  if (request.nextUrl.pathname === "/old") return NextResponse.redirect(new URL("/about", request.url));
  if (request.nextUrl.pathname === "/alias") return NextResponse.rewrite(new URL("/about", request.url));
  return NextResponse.next({ headers: { "x-middleware": "seen" } });
}
