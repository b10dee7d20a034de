/**
 * Tests the built program on Arm, using qemu-user, Debian 13's Node and the real native binaries. The test needs Debian,
 * qemu-user-static and access to the package registries. It installs nothing on this machine.
 */
import { execFile } from "node:child_process";
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { builtFile } from "../../../load/lib/paths.ts";
import { type Server, type ServerOptions, startServer } from "../../../load/lib/server.ts";
import { inParallel, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { addChosenPassword, expectChosenPassword } from "../../support/chosen-password.ts";
import { readText } from "../../tidy/source.ts";
import { unpackNode } from "./debian-node.ts";

const TOPICS = 300;

const run = (program: string, ...args: string[]) =>
  promisify(execFile)(program, args, { maxBuffer: 2 ** 24 });

/** Copies the program to `folder`, with the binaries of LMDB and Argon2 for `cpu`. */
async function installProgram(folder: string, cpu: string): Promise<void> {
  const { version, optionalDependencies } = JSON.parse(readText("package.json"));
  const binaries = Object.entries(optionalDependencies)
    .filter(([name]) => new RegExp(`-linux-${cpu}(-gnu\\w*)?$`).test(name))
    .map((entry) => entry.join("@"));
  for (const name of ["jangada.js", "program"])
    cpSync(builtFile(name), join(folder, "dist", name), { recursive: true, dereference: true });
  writeFileSync(join(folder, "package.json"), JSON.stringify({ type: "module", version }));
  await run("npm", "install", "--force", `--prefix=${folder}`, ...binaries);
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

function expectRounds(server: Server, rounds: readonly number[]): Promise<void> {
  return inParallel(TOPICS, 10, async (topic) => {
    const read = (what: string) => fetch(`${urlOf(server)}/topic/${what}?topic=t/${topic}`);
    const payloads = rounds.map((round) => payloadOf(round, topic));
    expect(await (await read("retained/payload")).text()).toBe(payloads.at(-1));
    expect(await (await read("messages")).json()).toMatchObject({
      messages: payloads.map((payload) => ({ payload })),
    });
  });
}

it.each([
  { cpu: "arm", debian: "armhf", qemu: "qemu-arm-static" },
  { cpu: "arm64", debian: "arm64", qemu: "qemu-aarch64-static" },
])(
  "on $cpu, a node keeps its data through a stop and a kill, its backup is restored on this machine, and it verifies passwords",
  async ({ cpu, debian, qemu }) => {
    const root = temporaryDirectory(cpu);
    onTestFinished(() => removeDirectory(root));
    await unpackNode(root, debian);
    await installProgram(join(root, "jangada"), cpu);
    const dataDir = join(root, "data");
    // `shift` drops the path of this machine's Node, so that the emulated Node runs instead.
    const launcher = ["sh", "-c", `shift; exec ${qemu} -L "$0" "$0/usr/bin/node" "$@"`, root];
    const emulated = { dataDir, launcher, program: join(root, "jangada/dist/jangada.js") };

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

    const jangada = (...args: string[]) => run(process.execPath, builtFile("jangada.js"), ...args);
    await jangada("backup", join(root, "backup"), "--url", urlOf(server));
    await server.child.stop("SIGTERM");
    if (cpu === "arm") await expect(started({ dataDir })).rejects.toThrow(/written on a system of 32 bits/);
    await jangada("restore", join(root, "backup"), "--data-dir", join(root, "restored"));
    await expectRounds(await started({ dataDir: join(root, "restored") }), [1, 2, 3]);

    // This machine computes the hash, so that the test also compares the results of the two binaries.
    server = await started({ dataDir: join(root, "users") });
    await addChosenPassword(server.http);
    await jangada(
      "backup",
      join(root, "users-backup"),
      "--url",
      urlOf(server),
      "--data-dir",
      join(root, "users"),
    );
    const restore = [
      emulated.program,
      "restore",
      join(root, "users-backup"),
      "--data-dir",
      join(root, "arm-users"),
    ];
    await run(qemu, "-L", root, join(root, "usr/bin/node"), ...restore);
    await expectChosenPassword((await started({ ...emulated, dataDir: join(root, "arm-users") })).http);
  },
);
