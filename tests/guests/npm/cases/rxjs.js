// rxjs: operators over a timer
import { filter, interval, lastValueFrom, map, take, toArray } from "rxjs";

export default {
  async fetch() {
    const squares = interval(2).pipe(
      filter((n) => n % 2 === 1),
      map((n) => n * n),
      take(3),
      toArray(),
    );
    return Response.json(await lastValueFrom(squares));
  },
};
