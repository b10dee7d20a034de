/** Runs three nodes and HAProxy with the settings of docker-compose.cluster.yml, on local ports in place of containers. */
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { EventSource } from "eventsource";
import { expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { freePort, isReady } from "../../../load/lib/support.ts";
import { PROGRAM } from "../../integration/cli/support.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { composeVariables } from "../../support/docker-settings.ts";
import { readText } from "../../tidy/source.ts";

const FILE = "docker-compose.cluster.yml";
const TIMEOUT_MS = 180_000;
const run = promisify(execFile);

const freePorts = async () => ({ 1883: await freePort(), 8080: await freePort(), 7000: await freePort() });
type Ports = Awaited<ReturnType<typeof freePorts>>;

async function started(program: string, args: readonly string[], env: Record<string, string>): Promise<void> {
  const child = await Child.start(program, args, { env });
  onTestFinished(async () => void (await child.stop("SIGKILL")));
}

/** Starts the cluster, and returns the ports of the load balancer, followed by those of each node. */
async function up(shell: Record<string, string>): Promise<[Ports, ...Ports[]]> {
  const directory = testDirectory("compose");
  const [front, ...nodes] = [await freePorts(), await freePorts(), await freePorts(), await freePorts()];
  const placed = (text: string): string =>
    text.replace(/node(\d):(\d+)/g, (_, id, port: keyof Ports) => `127.0.0.1:${nodes[id - 1]![port]}`);
  const [secret, configuration] = [join(directory, "secret"), join(directory, "haproxy.cfg")];
  writeFileSync(secret, "s".repeat(64), { mode: 0o600 });
  for (const [at, ports] of nodes.entries()) {
    const flags = [
      ...["--mqtt-port", `${ports[1883]}`, "--http-port", `${ports[8080]}`, "--peer-port", `${ports[7000]}`],
      ...["--data-dir", join(directory, `${at}`), "--cluster-secret-file", secret],
    ];
    const env = JSON.parse(placed(JSON.stringify(composeVariables(FILE, `node${at + 1}`, shell))));
    await started(process.execPath, [PROGRAM, "serve", ...flags], env);
  }
  for (const ports of nodes) await expect.poll(() => isReady(`http://127.0.0.1:${ports[8080]}`)).toBe(true);
  const text = placed(readText("docker/haproxy.cfg"))
    .replace(/^resolvers.*?\n\n/ms, "")
    .replace(/^ *default-server resolvers.*\n/m, "")
    .replace(/bind :(\d+)/g, (_, port: keyof Ports) => `bind 127.0.0.1:${front[port]}`)
    .replaceAll("jangada-reads", `jangada-reads-${front[8080]}`);
  writeFileSync(configuration, text);
  await started(
    findProgram("haproxy") ?? "haproxy",
    ["-db", "-f", configuration],
    composeVariables(FILE, "balancer", shell),
  );
  await expect.poll(() => isReady(`http://127.0.0.1:${front[8080]}`)).toBe(true);
  return [front, ...nodes];
}

/** Runs curl, and returns the response's body followed by its status. */
async function curl(ports: Ports, path: string, ...args: readonly string[]): Promise<string> {
  const url = `http://127.0.0.1:${ports[8080]}${path}`;
  return (await run("curl", ["-s", "--noproxy", "*", "-w", " %{http_code}", ...args, url])).stdout;
}

const mosquittoPub = (ports: Ports, text: string) =>
  run("mosquitto_pub", ["-h", "127.0.0.1", "-p", `${ports[1883]}`, "-t", "room", "-m", text, "-q", "1"]);

it("on loopback, the balancer and every node serve curl, EventSource and mosquitto_pub without a login", {
  timeout: TIMEOUT_MS,
}, async () => {
  for (const ports of await up({})) {
    const source = new EventSource(`http://127.0.0.1:${ports[8080]}/topics/room/stream`);
    onTestFinished(() => source.close());
    const heard: string[] = [];
    source.onmessage = ({ data }) => heard.push(data);
    await expect.poll(() => source.readyState).toBe(EventSource.OPEN);
    await mosquittoPub(ports, "21.5");
    expect(await curl(ports, "/topics/room/messages", "-d", "hello")).toMatch(/ 201$/);
    await expect.poll(() => heard.slice(-2)).toEqual(["21.5", "hello"]);
    // Prometheus calls each node by the name of its service.
    expect(await curl(ports, "/metrics", "-H", "Host: node1:8080")).toMatch(/ 200$/);
    expect(await curl(ports, "/cluster")).toMatch(/ 200$/);
    expect(await curl(ports, "/cluster", "-H", "Host: rebound.example")).toMatch(/ 421$/);
    expect(await curl(ports, "/cluster", "-H", "X-Forwarded-For: 192.0.2.1")).toMatch(/user add.* 403$/);
  }
});

it("with BIND_ADDRESS=0.0.0.0, clients are refused until the cluster has a user", {
  timeout: TIMEOUT_MS,
}, async () => {
  for (const ports of await up({ BIND_ADDRESS: "0.0.0.0" })) {
    expect(await curl(ports, "/access/users", "--json", '{"name":"admin"}')).toMatch(/user add.* 401$/);
    await expect(mosquittoPub(ports, "x")).rejects.toThrow(/not authorised/);
  }
});
