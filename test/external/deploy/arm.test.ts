/**
 * Tests the built program on Arm, using qemu-user and the real native binaries. The tests need Debian, qemu-user-static
 * and access to the package registries. They install nothing on this machine.
 */
import { execFile } from "node:child_process";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { connect } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { loginHeader } from "../../../load/lib/accounts.ts";
import { builtFile, repositoryRoot } from "../../../load/lib/paths.ts";
import { builtCheckout, programOf } from "../../../load/lib/releases.ts";
import { type Server, type ServerOptions, startServer } from "../../../load/lib/server.ts";
import { inParallel, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { ADMIN, addChosenPassword, expectChosenPassword } from "../../support/chosen-password.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { unpackDebian, unpackNode } from "./debian-node.ts";

const TOPICS = 300;

const run = (program: string, ...args: string[]) =>
  promisify(execFile)(program, args, { maxBuffer: 2 ** 24 });

const jangada = (...args: string[]) => run(process.execPath, builtFile("jangada.js"), ...args);

function emptyRoot(): string {
  const root = temporaryDirectory("arm");
  onTestFinished(() => removeDirectory(root));
  return root;
}

/**
 * Copies the program of a built checkout to `root`, with its native binaries for `cpu`. Returns the means to run it on
 * the Node in `root`: the options for a node, and a function for other commands.
 */
async function emulate(checkout: string, root: string, cpu: string, qemu: string) {
  const folder = join(root, "jangada");
  const { version, optionalDependencies } = JSON.parse(readFileSync(join(checkout, "package.json"), "utf8"));
  const binaries = Object.entries(optionalDependencies)
    .filter(([name]) => new RegExp(`-linux-${cpu}(-gnu\\w*)?$`).test(name))
    .map((entry) => entry.join("@"));
  for (const path of ["dist/jangada.js", "dist/program"])
    cpSync(join(checkout, path), join(folder, path), { recursive: true, dereference: true });
  writeFileSync(join(folder, "package.json"), JSON.stringify({ type: "module", version }));
  await run("npm", "install", "--force", `--prefix=${folder}`, ...binaries);
  const program = programOf(folder);
  // `shift` drops the path of this machine's Node, so that the emulated Node runs instead.
  const launcher = ["sh", "-c", `shift; exec ${qemu} -L "$0" "$0/usr/bin/node" "$@"`, root];
  return {
    emulated: { dataDir: join(root, "data"), launcher, program },
    onArm: (...args: string[]) => run(qemu, "-L", root, join(root, "usr/bin/node"), program, ...args),
  };
}

async function started(options: ServerOptions): Promise<Server> {
  const server = await startServer({ readyTimeoutMs: 300_000, ...options });
  onTestFinished(async () => void (await server.child.stop("SIGKILL")));
  return server;
}

const urlOf = ({ http }: Server): string => `http://${http.host}:${http.port}`;
/** Returns a message's payload. Every 50th is large, so that it spans several LMDB pages. */
const payloadOf = (round: number, topic: number): string =>
  `${round} ${topic} `.repeat(topic % 50 ? 20 : 3_000);

function store(server: Server, round: number): Promise<void> {
  return inParallel(TOPICS, 10, async (topic) => {
    const url = `${urlOf(server)}/topic/messages?topic=t/${topic}&retain=true`;
    expect((await fetch(url, { method: "POST", body: payloadOf(round, topic) })).status).toBe(201);
  });
}

function expectRounds(server: Server, rounds: readonly number[], headers = {}): Promise<void> {
  return inParallel(TOPICS, 10, async (topic) => {
    const read = (what: string) => fetch(`${urlOf(server)}/topic/${what}?topic=t/${topic}`, { headers });
    const payloads = rounds.map((round) => payloadOf(round, topic));
    expect(await (await read("retained/payload")).text()).toBe(payloads.at(-1));
    expect(await (await read("messages")).json()).toMatchObject({
      messages: payloads.map((payload) => ({ payload })),
    });
  });
}

it("on arm64, a node keeps its data through a stop and a kill, and exchanges backups with this machine", async () => {
  const root = emptyRoot();
  await unpackNode(root, "arm64");
  const { emulated, onArm } = await emulate(repositoryRoot(), root, "arm64", "qemu-aarch64-static");

  let server = await started(emulated);
  await store(server, 1);
  await server.child.stop("SIGTERM");
  server = await started(emulated);
  await store(server, 2);
  await server.child.stop("SIGTERM");
  server = await started(emulated);
  await store(server, 3);
  await server.child.stop("SIGKILL");
  server = await started(emulated);
  await expectRounds(server, [1, 2, 3]);

  await jangada("backup", join(root, "backup"), "--url", urlOf(server));
  await server.child.stop("SIGTERM");
  const dataDir = join(root, "restored");
  await jangada("restore", join(root, "backup"), "--data-dir", dataDir);
  server = await started({ dataDir });
  await expectRounds(server, [1, 2, 3]);

  // This machine computes the hash, so that the test also compares the results of the two architectures.
  await addChosenPassword(server.http);
  await jangada("backup", join(root, "with-user"), "--url", urlOf(server), "--data-dir", dataDir);
  await onArm("restore", join(root, "with-user"), "--data-dir", join(root, "returned"));
  await expectChosenPassword((await started({ ...emulated, dataDir: join(root, "returned") })).http);
});

it("a backup that release 2.0.0 took on 32-bit Arm restores its messages, retained values, session and password", async () => {
  const root = emptyRoot();
  await unpackDebian(root, "armhf", "nodejs");
  const { emulated, onArm } = await emulate(await builtCheckout("2.0.0"), root, "arm", "qemu-arm-static");
  const session = {
    clientId: "lamp",
    username: ADMIN.name,
    password: ADMIN.password,
    clean: false,
    properties: { sessionExpiryInterval: 86_400 },
  };

  const old = await started(emulated);
  await store(old, 1);
  await store(old, 2);
  await addChosenPassword(old.http);
  const headers = loginHeader(ADMIN);
  const switchLamp = async (server: Server, body: string): Promise<void> => {
    const answer = await fetch(`${urlOf(server)}/topics/lamp/messages`, { method: "POST", headers, body });
    expect(answer.status).toBe(201);
  };
  const before = await connectMqttJs(old.mqtt.port, session);
  await before.subscribeAsync("lamp", { qos: 1 });
  await before.endAsync();
  await switchLamp(old, "queued");
  await onArm("backup", join(root, "backup"), "--url", urlOf(old), "--data-dir", emulated.dataDir);
  await old.child.stop("SIGTERM");

  await expect(started({ dataDir: emulated.dataDir })).rejects.toThrow(/written on a system of 32 bits/);
  await jangada("restore", join(root, "backup"), "--data-dir", join(root, "restored"));
  const server = await started({ dataDir: join(root, "restored") });
  await expectChosenPassword(server.http);
  await expectRounds(server, [1, 2], headers);
  // The listener is added before the connection opens, because the queued message follows the CONNACK at once.
  const received: string[] = [];
  const after = connect({ ...session, ...server.mqtt, protocolVersion: 5 });
  onTestFinished(() => void after.end(true));
  after.on("message", (_, payload) => received.push(String(payload)));
  await expect.poll(() => received).toEqual(["queued"]);
  await switchLamp(server, "live");
  await expect.poll(() => received).toEqual(["queued", "live"]);
});
