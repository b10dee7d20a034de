/** Tests the built program on file systems that lack a feature. A preloaded module simulates them by making the calls fail. */

import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statfsSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { lockDirectory } from "../../../cluster/log/directory-lock.ts";
import { needsLinux } from "../../support/linux.ts";
import { outcomeOf, run, start } from "./support.ts";

const PRELOAD = `
  import fs from "node:fs";
  import net from "node:net";
  import { syncBuiltinESMExports } from "node:module";
  const lacks = (feature) => process.env.LACKS.split(" ").includes(feature);
  const failure = (code) => Object.assign(new Error(code), { code });
  const { open, stat, statfs } = fs.promises;
  const adapted = (stats) => {
    if (typeof stats.ino !== "bigint") return stats;
    if (lacks("birth-times")) stats.birthtimeNs = 0n;
    if (lacks("statx")) stats.birthtimeNs = stats.ctimeNs;
    if (lacks("stable-inodes")) stats.ino += BigInt(process.pid);
    return stats;
  };
  fs.promises.stat = (...args) => stat(...args).then(adapted);
  const { listen } = net.Server.prototype;
  if (lacks("mmap") && process.execArgv.includes("-e")) process.kill(process.pid, "SIGKILL");
  if (lacks("links")) fs.promises.link = () => Promise.reject(failure("EPERM"));
  fs.promises.statfs = async (path) => ({ ...(await statfs(path)), type: 0x65735546, ...JSON.parse(process.env.STATFS ?? "{}") });
  fs.promises.open = async (...args) => {
    const handle = await open(...args);
    if (lacks((await handle.stat()).isDirectory() ? "directory-sync" : "sync"))
      handle.sync = () => Promise.reject(failure(process.env.SYNC_CODE ?? "EINVAL"));
    const statHandle = handle.stat.bind(handle);
    handle.stat = (options) => statHandle(options).then(adapted);
    return handle;
  };
  net.Server.prototype.listen = function (...args) {
    if (!lacks("sockets") || typeof args[0] !== "string") return listen.apply(this, args);
    process.nextTick(() => this.emit("error", failure("ENOTSUP")));
    return this;
  };
  syncBuiltinESMExports();`;

const SHARED_FOLDER = "sockets links directory-sync";
let directory = "";
let kills: (() => Promise<unknown>)[] = [];

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "jangada-file-system-"));
  kills = [];
});
afterEach(async () => {
  for (const kill of kills) await kill();
  rmSync(directory, { recursive: true });
});

const argsOf = (verb: string): string[] => [verb, "--data-dir", directory, "--mqtt-port=0", "--http-port=0"];
const lacking = (features: string): Record<string, string> => ({
  NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(PRELOAD)}`,
  LACKS: features,
});

async function said(verb: string, features: string, env: Record<string, string> = {}): Promise<string> {
  const { stdout, stderr } = await run(argsOf(verb), { env: { ...lacking(features), ...env } });
  return `${stdout}${stderr}`;
}

async function serve(features: string): Promise<{ url: string; log: string; kill(): Promise<unknown> }> {
  const child = start(argsOf("serve"), lacking(features));
  const ended = outcomeOf(child);
  const kill = (): Promise<unknown> => {
    child.kill("SIGKILL");
    return ended;
  };
  kills.push(kill);
  let log = "";
  child.stdout.on("data", (chunk) => {
    log += chunk;
  });
  await expect.poll(() => log).toContain('"ready"');
  return { url: `http://${/"http":"(.+?)"/.exec(log)?.[1]}/topics/t/messages`, log, kill };
}

it("on a shared folder, messages survive kill -9 and a second node is locked out", async () => {
  const first = await serve(SHARED_FOLDER);
  expect(first.log).toMatch(/cannot sync directories.*\n.*has no hard links/);
  expect((await fetch(first.url, { method: "POST", body: "kept" })).status).toBe(201);
  expect(await said("serve", SHARED_FOLDER)).toContain("directory_locked");
  await expect(lockDirectory(directory)).rejects.toMatchObject({ code: "directory_locked" });
  await first.kill();
  await (await lockDirectory(directory)).release();
  const second = await serve(SHARED_FOLDER);
  expect(await (await fetch(second.url)).json()).toMatchObject({ messages: [{ payload: "kept" }] });
});

it.each(["stable-inodes", "stable-inodes birth-times", "stable-inodes statx"])(
  "without %s, a crash and chmod do not look like a copy, but a replaced log does",
  async (features) => {
    const endMark = join(directory, "groups/0/log/end.mark");
    const first = await serve(features);
    expect(first.log.includes("neither birth times nor stable inode numbers")).toBe(
      features !== "stable-inodes",
    );
    await first.kill();
    for (const file of [endMark, join(directory, "node.json")]) chmodSync(file, 0o660);
    const second = await serve(features);
    expect(second.log).not.toContain("was copied");
    await second.kill();
    copyFileSync(endMark, join(directory, "incoming"));
    renameSync(join(directory, "incoming"), endMark);
    expect((await serve(features)).log).toContain("was copied");
  },
);

it("a lock socket that another machine left in a shared folder stops the node from starting, and is not deleted", async () => {
  const socket = join(directory, "lock-0123456789abcdef.sock");
  writeFileSync(socket, "");
  expect(await said("serve", "sockets")).toMatch(/directory_locked.*remove lock-0123456789abcdef.sock/);
  expect(existsSync(socket)).toBe(true);
});

it.each<[string, Record<string, string>, RegExp]>([
  ["mmap", {}, /directory_unusable.*shared memory maps.*--data-dir on a local disk/],
  ["mmap", { STATFS: '{"bavail":0}' }, /disk_full/],
  ["sync", {}, /directory_unusable.*cannot sync files.*--data-dir on a local disk/],
  ["directory-sync", { SYNC_CODE: "EIO" }, /directory_unusable.*EIO/],
])("without working %s (%j), the node exits with a one-line error", async (features, env, line) => {
  expect((await said("serve", features, env)).trim().split("\n")).toEqual([expect.stringMatching(line)]);
});

it("doctor names the file system features that are missing, and leaves no files behind", async () => {
  expect(await said("doctor", SHARED_FOLDER)).toMatch(/cannot sync directories.*\n.*has no hard links/);
  expect(await said("doctor", "mmap")).toContain(`${directory} cannot hold the state store`);
  expect(readdirSync(directory)).toEqual([]);
});

describe("on Linux", () => {
  beforeEach((context) => needsLinux(context, "flock(1) and GNU stat"));

  it("without unix sockets and flock(1), the error says what to install", async () => {
    expect(await said("serve", "sockets", { PATH: directory })).toMatch(
      /no unix sockets.*install util-linux/,
    );
  });

  it("when the platform is reported as Windows, the error recommends WSL", async () => {
    const windows = encodeURIComponent('Object.defineProperty(process, "platform", { value: "win32" })');
    const NODE_OPTIONS = `${lacking("")["NODE_OPTIONS"]} --import=data:text/javascript,${windows}`;
    // LMDB's loader reads the platform from this variable.
    const env = { PATH: directory, NODE_OPTIONS, npm_config_platform: "linux", LIBC: "glibc" };
    expect(await said("serve", "sockets", env)).toMatch(/disk_failed.*Windows; run Jangada in WSL/);
  });

  it("doctor reports the correct free space on a macOS bind mount", async () => {
    const frsize = statfsSync(directory).bsize;
    const STATFS = JSON.stringify({ bsize: 256 * frsize, frsize, bavail: (300 * 2 ** 20) / frsize });
    expect(await said("doctor", "nothing", { STATFS })).toMatch(/ 300(\.0)? ?MiB free/);
  });
});
