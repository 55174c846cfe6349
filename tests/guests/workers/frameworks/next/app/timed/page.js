export const revalidate = 1;

export default function Timed() {
  return <h1>{crypto.randomUUID()}</h1>;
}
