// graphql: run a valid and an invalid query
import { buildSchema, graphql } from "graphql";

const types = "type Query { hello(name: String!): String }";
const rootValue = { hello: async ({ name }) => `Hello, ${name}!` };
const run = (source) => graphql({ schema: buildSchema(types), rootValue, source });

export default { fetch: async () => Response.json([await run('{ hello(name: "Ada") }'), await run("{ hallo }")]) };
