// An API client whose types are generated from the OpenAPI document. It compiles only if the document describes these
// requests and responses.
import createClient from "openapi-fetch";
import type { paths } from "./api.js";

declare const process: { env: Record<string, string> };

const client = createClient<paths>({ baseUrl: process.env.ELPIS_URL });

function ok<T>({ data, error }: { data?: T; error?: { error: string } }): T {
  if (data === undefined) throw new Error(error?.error);
  return data;
}

const signIn = await client.POST("/sign-in", {
  body: { name: "admin", password: process.env.ELPIS_PASSWORD },
  headers: { "Content-Type": "application/x-www-form-urlencoded" },
  redirect: "manual",
});
const headers = new Headers({ Cookie: signIn.response.headers.getSetCookie().map((cookie) => cookie.split(";")[0]).join("; ") });
headers.set("X-CSRF-Token", ok(await client.GET("/api/v1/session", { headers })).csrf);

const added = ok(await client.POST("/api/v1/checks/bulk", {
  headers,
  body: { checks: [1, 2, 3].map((port) => ({ check: `tcp 127.0.0.1:${port}`, agent: "web-1", interval_s: 60 })) },
}));

const applied = ok(await client.POST("/api/v1/config", {
  headers,
  body: {
    version: 1,
    agents: [{ name: "db-1", interval: "5m", checks: ["ping 127.0.0.1"], modules: [{ name: "load", critical: "9.." }] }],
    channels: [{ name: "Chat", to: { env: "CHAT_URL", value: "http://127.0.0.1:1/hook" } }],
    rules: [{ name: "Critical", when: "critical", notify: "Chat" }],
  },
}));

const agents: string[] = ok(await client.GET("/api/v1/agents", { headers })).map((agent) => agent.name);
const exported = ok(await client.GET("/api/v1/config", { headers }));
const reapplied = ok(await client.POST("/api/v1/config", { headers, body: exported }));

// @ts-expect-error The generated types must reject a list that is sent as text.
export const invalid = () => client.POST("/api/v1/checks/bulk", { body: { checks: "ping 127.0.0.1" } });

console.log(JSON.stringify({ added: added.new, applied: applied.changed, agents: agents.sort(), reapplied: reapplied.changed }));
