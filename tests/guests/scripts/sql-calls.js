// Runs each list of statements as one call. Returns the first value of each statement, or a call's error.
export default async (calls, env) => {
  const results = [];
  for (const call of calls) {
    const sent = env.DB.batch(call.map((sql) => env.DB.prepare(sql)));
    const firstValue = ({ results }) => Object.values(results[0] ?? {})[0] ?? null;
    results.push(
      await sent.then(
        (all) => all.map(firstValue),
        (error) => error.message,
      ),
    );
  }
  return results;
};
