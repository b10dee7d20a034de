/**
 * Starts an example with temporary Jangada nodes, whose data is deleted on exit. Usage:
 * `node clients/examples/start.js NAME`.
 */
import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

/** Lets `sendStream` store the secret with which it signs event ids. */
const SECRET_GRANT = "grant backend read,write jangada/fastify/secret";
/** The `jangada` commands that prepare the node for each example. */
const SETUP = new Map([
  ["notifications", ["grant backend read,write inbox/+", "grant backend read,write online/+"]],
  ["htmx", ["grant backend write board/+", "grant @everyone read board/+"]],
  [
    "chat",
    [
      // Pages hold these tokens. `--revoker` lets the back end revoke them, and nothing else.
      "issuer add chat --audience jangada --algorithms HS256 --keys - --grants-claim grants --revoker backend",
    ],
  ],
  ["map", [SECRET_GRANT, "grant backend read,write cars/+"]],
  [
    "answer",
    [
      SECRET_GRANT,
      "grant backend read,write answers/+",
      "grant backend write questions",
      "consumer add questions questions --worker backend --ack-wait 3s --backoff 1s --max-attempts 3",
      "consumer add unanswered $dead/questions --worker backend --ack-wait 3s",
    ],
  ],
]);
const PROGRAM = fileURLToPath(import.meta.resolve("jangada/dist/jangada.js"));
/** The numeric level of warnings in the node's JSON log. */
const WARNING = 40;

const name = process.argv[2] ?? "";
const setup = SETUP.get(name) ?? fail(`Name an example: ${[...SETUP.keys()].join(", ")}.`);
if (!existsSync(PROGRAM)) fail("Jangada is not built yet. Run `npm ci` first.");
try {
  if (name === "answer") import.meta.resolve("ai");
} catch {
  fail("This example needs the AI SDK. Run `npm install --no-save ai@7` first.");
}

// Clear the `JANGADA_*` variables. They may point to a real cluster, to which the commands below must not add
// users.
for (const key of Object.keys(process.env)) if (key.startsWith("JANGADA_")) delete process.env[key];
/** The environment of the `jangada` commands, which must not get the back end's credentials. */
const env = { ...process.env };
const { PORT = "3000" } = process.env;
const root = mkdtempSync(join(tmpdir(), "jangada-example-"));
const flags = ["--http-port", "0", "--mqtt-port", "0"];
// Only two examples need CORS to be configured. The others stream through their own back end, or use signed
// URLs (tickets), which the node accepts from any origin.
if (name === "htmx" || name === "chat") flags.push("--cors-origins", `http://localhost:${PORT}`);
// The chat has three nodes, so that you can kill one of them.
const ids = name === "chat" ? ["1", "2", "3"] : ["1"];
if (ids.length > 1) {
  const secret = join(root, "cluster.secret");
  writeFileSync(secret, randomBytes(32).toString("hex"), { mode: 0o600 });
  flags.push("--initial-cluster", await initialCluster(ids), "--cluster-secret-file", secret);
}
/** @type {Set<import("node:child_process").ChildProcess>} */
const running = new Set();
process.on("exit", () => {
  for (const node of running) node.kill("SIGKILL");
  rmSync(root, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit());

const urls = await Promise.all(ids.map(startNode));
const [url = ""] = urls;
const data = join(root, "1");
// A first user named "admin" is an administrator.
jangada("user add admin");
if (name === "chat") process.env["TOKEN_KEY"] = randomBytes(32).toString("hex");
Object.assign(process.env, { JANGADA_USER: "backend", JANGADA_PASSWORD: jangada("user add backend") });
for (const command of setup) jangada(command, process.env["TOKEN_KEY"]);
console.log(`Jangada runs at ${url}`);
console.log(`Its data is in ${data}`);

process.env["JANGADA_URL"] = urls.join();
await import(`./${name}/server.js`);
if (name === "map") await import("./map/cars.js");
if (name === "answer") {
  keepWorker();
  keepWorker();
}

/** Starts a worker process and restarts it whenever it exits, as a service manager would. */
function keepWorker() {
  const worker = spawn(process.execPath, [fileURLToPath(new URL("answer/worker.js", import.meta.url))], {
    stdio: "inherit",
  });
  const stop = () => worker.kill("SIGKILL");
  process.on("exit", stop);
  worker.on("exit", () => {
    process.off("exit", stop);
    setTimeout(keepWorker, 1_000);
  });
}

/**
 * Starts a node, and resolves with its URL once it is ready.
 * @param {string} id
 * @returns {Promise<string>}
 */
function startNode(id) {
  const args = [PROGRAM, "serve", "--node-id", id, "--data-dir", join(root, id), ...flags];
  const node = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
  running.add(node);
  node.on("exit", () => {
    running.delete(node);
    if (2 * running.size < ids.length) fail(`Node ${id} has stopped, so Jangada cannot continue.`);
    console.log(`Node ${id} has stopped. The others continue.`);
  });
  return new Promise((resolve) => {
    createInterface({ input: node.stdout }).on("line", (line) => {
      const { msg, level, http } = JSON.parse(line);
      if (level >= WARNING) console.error(line);
      if (msg !== "ready") return;
      if (ids.length > 1) console.log(`Node ${id} runs at http://${http} with the process id ${node.pid}`);
      resolve(`http://${http}`);
    });
  });
}

/**
 * Returns the value of `--initial-cluster`, with a free port for each node.
 * @param {string[]} nodeIds
 */
async function initialCluster(nodeIds) {
  const servers = nodeIds.map(() => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const peers = servers.map(
    (server, index) => `${nodeIds[index]}=127.0.0.1:${Object(server.address()).port}`,
  );
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return peers.join();
}

/**
 * Runs a `jangada` command as an administrator, and returns its output.
 * @param {string} command
 * @param {string} [input] The command's standard input.
 */
function jangada(command, input) {
  const args = [PROGRAM, ...command.split(" "), "--data-dir", data, "--url", url];
  return execFileSync(process.execPath, args, { encoding: "utf8", stdio: "pipe", env, input }).trim();
}

/**
 * Prints an error message and exits.
 * @param {string} message
 * @returns {never}
 */
function fail(message) {
  console.error(message);
  process.exit(1);
}
