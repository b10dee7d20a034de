/** Runs nodes with the variables and HAProxy files of docs/security/tls.md. Paths and ports differ, and all hosts are loopback. */
import { execFile } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "node:tls";
import { promisify } from "node:util";
import mqtt from "mqtt";
import { afterAll, beforeAll, expect, it, onTestFinished, type TestContext } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import {
  accepts,
  freePort,
  removeDirectory,
  temporaryDirectory,
  waitUntil,
} from "../../../load/lib/support.ts";
import { chooseTls } from "../../../src/cli/tls/client-tls.ts";
import { loadConfig } from "../../../src/config/config.ts";
import { readLocalSecret } from "../../../src/services/security/local-secret.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { parse } from "../../support/yaml.ts";
import { readText } from "../../tidy/source.ts";
import { jangada } from "../cli/in-process.ts";
import { PROGRAM } from "../cli/support.ts";

type Variables = Readonly<Record<string, string>>;

const run = promisify(execFile);
const PAGE = readText("docs/security/tls.md");
const cwd = temporaryDirectory("tls-recipes");
const at = (file: string): string => join(cwd, file);
const read = (file: string): string => readFileSync(at(file), "utf8");
const placed = (file: string): string =>
  readText(file).replace(/\/run\/(jangada|tls)|\/etc\/jangada/g, at("mounted"));

const compose = parse(
  placed("docker-compose.tls.yml")
    .replace("!override", "")
    .replace(/\$\{SUBNET[^}]*\}\.2/g, "127.0.0.1")
    .replace(/\$\{\w+:-([^}]*)\}/g, "$1")
    .replaceAll("$$", "$"),
).services;
const pod: Variables[] = parse(placed("docs/recipes/kubernetes-tls.yaml")).spec.template.spec.containers[0]
  .env;
const unit = [...placed("docs/recipes/jangada-tls.conf").matchAll(/^Environment=(\w+)=(.*)$/gm)];

beforeAll(async () => {
  mkdirSync(at("mounted"));
  symlinkSync(PROGRAM, at("jangada"));
  const [shell, ...args] = compose.certs.command;
  const env = { ...compose.certs.environment, PATH: `${cwd}:${process.env["PATH"]}` };
  await run(shell, args, { cwd, env });
  await jangada(`certs client dev-17 --groups devices --dir ${at("certs")}`, {});
  // A second `docker compose up` must keep the CA that signed this client certificate.
  await run(shell, args, { cwd, env });
  for (const [, key, file = ""] of PAGE.matchAll(/--from-file=(\S+)=(\S+)/g))
    copyFileSync(at(file), at(`mounted/${key}`));
});
afterAll(async () => {
  await chooseTls({}, false);
  removeDirectory(cwd);
});

async function nodeWith(environment: Variables, argv: readonly string[] = []): Promise<TestNode> {
  const config = loadConfig({ argv, environment, readFile: (path) => readFileSync(path) });
  if (config === "help") throw new Error("the recipe asks for help");
  const ports = { mqttPort: 0, httpPort: 0, mqttsPort: 0, httpsPort: 0 };
  const node = await startTestNode({
    ...config,
    ...ports,
    host: "127.0.0.1",
    dataDir: temporaryDirectory("node"),
  });
  onTestFinished(node.close);
  for (const line of ["user add admin", "grant @devices write devices/%u", "grant @anonymous read news"])
    await jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  return node;
}

async function publishAsDevice(address: string | undefined): Promise<void> {
  const env = { JANGADA_URL: `https://${address}`, JANGADA_CA: at("certs/ca.pem") };
  await expect(jangada("pub devices/dev-17 a", env)).rejects.toMatchObject({ code: "login_required" });
  await jangada("pub devices/dev-17 a", { ...env, JANGADA_CERT: at("certs/clients/dev-17.pem") });
}

it.each<[string, Variables]>([
  ["Compose", compose.node1.environment],
  ["Kubernetes", Object.fromEntries(pod.map(({ name, value }) => [name, value]))],
  ["systemd", Object.fromEntries(unit.map(([, name, value]) => [name, value]))],
])("the %s recipe turns on TLS and authentication", async (_, variables) => {
  expect(variables["JANGADA_ALLOW_ANONYMOUS"]).toBe("false");
  expect(existsSync(at("mounted/ca.key"))).toBe(false);
  await publishAsDevice((await nodeWith(variables)).node.tls?.https);
});

async function haproxy(
  text: string,
  context: TestContext,
): Promise<{ https: number; mqtts: number; child: Child }> {
  const program = findProgram("haproxy") ?? context.skip("haproxy is not installed here");
  const [https, mqtts] = [await freePort(), await freePort()];
  writeFileSync(
    at("haproxy.cfg"),
    text.replace("bind :8443", `bind 127.0.0.1:${https}`).replace("bind :8883", `bind 127.0.0.1:${mqtts}`),
  );
  const child = await Child.start(program, ["-db", "-f", at("haproxy.cfg")]);
  onTestFinished(async () => void (await child.stop("SIGKILL")));
  expect(await waitUntil(async () => (await accepts(https)) && accepts(mqtts), 20_000), child.tail).toBe(
    true,
  );
  return { https, mqtts, child };
}

/** Connects from a different loopback address than the proxy's, and returns the node's list of clients. */
async function clientsAfter({ url, dataDir }: TestNode, options: object): Promise<string> {
  const endpoint = { host: "127.0.0.1", localAddress: "127.0.0.9", ...options };
  const client = new mqtt.MqttClient(() => connect(endpoint), { reconnectPeriod: 0 });
  onTestFinished(() => client.endAsync(true));
  await new Promise((resolve, reject) => client.once("connect", resolve).on("error", reject));
  const headers = { authorization: `Bearer ${readLocalSecret(dataDir)?.secret}` };
  return await (await fetch(`${url}/clients`, { headers })).text();
}

it("HAProxy checks the node, and passes on the client's address and certificate", async (context) => {
  const node = await nodeWith(compose.node1.environment);
  const text = readText("docker/haproxy-tls.cfg")
    .replace(/^resolvers.*?\n\n/ms, "")
    .replace("default-server resolvers engine", "option log-health-checks\n  default-server")
    .replace(/node\d:8443/g, node.node.tls?.https ?? "")
    .replace(/node\d:8883/g, node.node.tls?.mqtts ?? "");
  const { https, mqtts, child } = await haproxy(text, context);
  await expect.poll(() => child.tail, { timeout: 20_000 }).toContain("Layer7 check passed");
  await publishAsDevice(`127.0.0.1:${https}`);
  const [ca, cert, key] = ["ca.pem", "clients/dev-17.pem", "clients/dev-17.key"].map((file) =>
    read(`certs/${file}`),
  );
  const clients = await clientsAfter(node, { port: mqtts, ca, cert, key });
  expect(clients).toContain("127.0.0.9");
  expect(clients).toContain("dev-17");
});

it("HAProxy chooses a certificate by name, and speaks HTTP/2", async (context) => {
  if (findProgram("curl") === null) context.skip("curl is not installed here");
  const node = await nodeWith({}, ["--proxy-protocol-from", "127.0.0.1"]);
  await jangada(`certs init --names other.example --dir ${at("other")}`, {});
  mkdirSync(at("by-name"));
  for (const name of ["certs", "other"])
    writeFileSync(at(`by-name/${name}.pem`), read(`${name}/server.pem`) + read(`${name}/server.key`));
  const text = [...PAGE.matchAll(/```haproxy\n(.*?)```/gs)]
    .map(([, block]) => block)
    .join("")
    .replaceAll("/etc/haproxy/certs", at("by-name"))
    .replace("127.0.0.1:1883", node.node.mqtt)
    .replace("127.0.0.1:8080", node.node.http);
  const { https, mqtts } = await haproxy(text, context);
  for (const [servername, folder] of Object.entries({ localhost: "certs", "other.example": "other" }))
    expect(await clientsAfter(node, { port: mqtts, servername, ca: read(`${folder}/ca.pem`) })).toContain(
      "127.0.0.9",
    );
  const { stdout } = await run("curl", [
    "-i",
    "--cacert",
    at("certs/ca.pem"),
    `https://127.0.0.1:${https}/readyz`,
  ]);
  expect(stdout).toMatch(/^HTTP\/2 200/);
});
