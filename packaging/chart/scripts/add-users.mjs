/**
 * A member's startup probe, which creates the chart's users. It authenticates with the secret in the data
 * directory. If two pods add a user at once, one of them fails and passes on its next attempt.
 */
import { existsSync, readFileSync, rmSync } from "node:fs";
import { Agent, request } from "node:http";
import { text } from "node:stream/consumers";

const RESTORED = "/tmp/jangada-restored";
const USERS = JSON.parse(process.env.CHART_USERS);

/** Sends a request to this pod's node. The default agent would use the proxy of NODE_USE_ENV_PROXY. */
function send(method, path, body, authorization) {
  const { http, secret } = JSON.parse(readFileSync("/data/admin.json", "utf8"));
  const headers = { authorization: authorization ?? `Bearer ${secret}`, "content-type": "application/json" };
  return new Promise((resolve, reject) => {
    request(`http://${http}${path}`, { method, headers, agent: new Agent() }, resolve)
      .on("error", reject)
      .end(JSON.stringify(body));
  });
}

async function call(method, path, body) {
  const response = await send(method, path, body);
  const json = await text(response);
  if (response.statusCode >= 300) throw new Error(`${method} ${path}: ${json}`);
  return JSON.parse(json);
}

async function firstUser(query = {}) {
  const { users } = await call("GET", `/access/users?${new URLSearchParams({ ...query, limit: 1 })}`);
  return users[0]?.name;
}

async function isRejected(name, password) {
  const basic = Buffer.from(`${name}:${password}`).toString("base64");
  return (await send("GET", "/node", undefined, `Basic ${basic}`)).resume().statusCode === 401;
}

/** Adds a user, or corrects its password. A correct one is kept, because a change ends the user's requests. */
async function ensure(role) {
  const { name, groups, reads, secret } = USERS[role];
  const file = `/run/${role}/password`;
  const exists = (await firstUser({ prefix: name })) === name;
  if (!existsSync(file)) {
    if (exists) return;
    throw new Error(`the Secret ${secret} of the user ${name} is missing, or has no key named password`);
  }
  const password = readFileSync(file, "utf8").replace(/[\r\n]+$/, "");
  if (!exists) {
    // The grant comes first, so that an interrupted attempt cannot leave a user without it.
    if (reads) await call("POST", "/access/grants", { to: name, rights: ["read"], filter: reads });
    await call("POST", "/access/users", { name, groups, password });
  } else if (await isRejected(name, password))
    await call("PATCH", `/access/users?${new URLSearchParams({ name })}`, { password });
}

async function main() {
  const hasUsers = (await firstUser()) !== undefined;
  // The first user turns on authentication, so it must not be the one for metrics.
  if (!hasUsers && !USERS.admin) return;
  if (USERS.admin && (!hasUsers || existsSync(RESTORED))) await ensure("admin");
  rmSync(RESTORED, { force: true });
  for (const role of Object.keys(USERS)) if (role !== "admin") await ensure(role);
}

main().catch((error) => {
  process.stderr.write(`${error.message}\n`);
  process.exitCode = 1;
});
