// Invokes itself in parallel: `widths[0]` times, and each of those `widths[1]` times, and so on. Each leaf waits until
// `meet` leaves have started. The result is how many leaves ran, and the most that ran at once.
import { cache, invoke } from "orama";

const pause = () => new Promise((resolve) => setTimeout(resolve, 20));

export default async ({ key, widths: [width, ...widths], meet }) => {
  if (width) {
    const all = await Promise.all(Array.from({ length: width }, () => invoke("fan", { key, widths, meet })));
    return { leaves: all.reduce((sum, one) => sum + one.leaves, 0), most: Math.max(...all.map((one) => one.most)) };
  }
  const most = await cache.add(`${key} running`);
  await cache.add(`${key} started`);
  do await pause();
  while ((await cache.get(`${key} started`, "json")) < meet);
  await cache.add(`${key} running`, -1);
  return { leaves: 1, most };
};
