export default function Cached() {
  return <h1>{crypto.randomUUID()}</h1>;
}
