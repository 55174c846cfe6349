// An MCP server with one tool. Each client has an object, and an event stream through the Worker.
import { McpServer } from "@modelcontextprotocol/sdk/server/mcp.js";
import { McpAgent } from "agents/mcp";

export class Room extends McpAgent {
  server = new McpServer({ name: "bench", version: "1.0.0" });

  async init() {
    this.server.registerTool("hello", {}, () => ({ content: [{ type: "text", text: "hello" }] }));
  }
}

export default Room.serveSSE("/sse", { binding: "ROOM" });
