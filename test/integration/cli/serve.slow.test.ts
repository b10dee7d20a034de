/** Tests `jangada serve` as a process: its log line when it is ready, its shutdown, and its error for each failure to start. */
import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { chmod, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { type Outcome, outcomeOf, run, saying, start } from "./support.ts";

let directory: string;
const running: ChildProcessWithoutNullStreams[] = [];

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "jangada-serve-"));
});

afterEach(async () => {
  for (const child of running.splice(0)) if (child.exitCode === null) child.kill("SIGKILL");
  await rm(directory, { recursive: true, force: true });
});

interface Line {
  readonly level: number;
  readonly time: string;
  readonly msg: string;
  readonly [fact: string]: unknown;
}

interface Serving {
  readonly child: ChildProcessWithoutNullStreams;
  readonly ready: Line;
  readonly end: Promise<Outcome>;
}

function linesOf(output: string | Buffer): Line[] {
  const lines = output.toString().split("\n");
  return lines.filter((line) => line !== "").map((line) => JSON.parse(line) as Line);
}

const freePorts = ["--mqtt-port", "0", "--http-port", "0"];

async function serve(args: readonly string[] = [], env = {}): Promise<Serving> {
  const child = start(["serve", "--data-dir", directory, ...freePorts, ...args], env);
  running.push(child);
  const end = outcomeOf(child);
  const said = await saying(child.stdout, '"msg":"ready"');
  const ready = linesOf(said.slice(0, said.lastIndexOf("\n"))).find(({ msg }) => msg === "ready");
  if (ready === undefined) throw new Error(`no ready line: ${said}`);
  return { child, ready, end };
}

async function serveInVain(args: readonly string[], env: Record<string, string> = {}): Promise<Line> {
  const child = start(["serve", "--data-dir", directory, ...freePorts, ...args], env);
  running.push(child);
  const { code, stdout, stderr } = await outcomeOf(child);
  expect({ code, stderr }).toEqual({ code: 1, stderr: "" });
  const fatal = linesOf(stdout).filter(({ level }) => level === 60);
  expect(fatal, "one fatal line").toHaveLength(1);
  expect(linesOf(stdout).some(({ msg }) => msg === "ready")).toBe(false);
  return fatal[0] as Line;
}

describe("the ready line", () => {
  it("is one JSON line with the node's addresses, and HTTP is served at its address", async () => {
    const { child, ready, end } = await serve(["--node-id", "7"]);
    expect(ready).toMatchObject({ level: 30, nodeId: "7", peer: null });
    expect(ready["mqtt"]).toMatch(/^127\.0\.0\.1:\d+$/);
    expect((await fetch(`http://${String(ready["http"])}/readyz`)).status).toBe(200);
    child.kill("SIGTERM");
    expect((await end).code).toBe(0);
  });

  it("is logged even at log level silent", async () => {
    const { child, end } = await serve(["--log-level", "silent"]);
    child.kill("SIGTERM");
    expect(linesOf((await end).stdout).map(({ msg }) => msg)).toEqual(["ready"]);
  });
});

describe("a cluster secret file", () => {
  it("that cannot be read gives exit code 2 and a one-line error before the node starts", async () => {
    const child = start(["serve", "--data-dir", directory, "--cluster-secret-file", "/nowhere/secret"]);
    running.push(child);
    const { code, stdout, stderr } = await outcomeOf(child);
    expect({ code, stdout: stdout.toString(), stderr }).toEqual({
      code: 2,
      stdout: "",
      stderr: 'jangada: --cluster-secret-file: there is no such file: "/nowhere/secret"\n',
    });
  });

  it("that other accounts can read causes a warning, and the secret is not logged", async () => {
    const path = join(directory, "secret");
    await writeFile(path, "a secret of the cluster\n", { mode: 0o600 });
    await chmod(path, 0o644);
    const { child, end } = await serve(["--data-dir", join(directory, "d"), "--cluster-secret-file", path]);
    child.kill("SIGTERM");
    const { stdout } = await end;
    expect(stdout.toString()).toContain("other accounts may read the cluster secret (mode 0644)");
    expect(stdout.toString()).not.toContain("a secret of");
  });
});

describe("shutdown", () => {
  it.each(["SIGTERM", "SIGINT"] as const)("exits 0 on %s and releases the data directory", async (signal) => {
    const first = await serve();
    first.child.kill(signal);
    expect(await first.end).toMatchObject({ code: 0, signal: null, stderr: "" });
    const second = await serve();
    second.child.kill("SIGTERM");
    expect((await second.end).code).toBe(0);
  });

  it("exits 0 on SIGTERM with a stream open", async () => {
    const { child, ready, end } = await serve();
    const stream = await fetch(`http://${String(ready["http"])}/topics/t/stream`);
    child.kill("SIGTERM");
    expect((await end).code).toBe(0);
    await stream.text().catch(() => "cut");
  });

  it("exits 0 on SIGTERM while it is still starting", async () => {
    const child = start(["serve", "--data-dir", directory, ...freePorts, "--durability", "os"]);
    running.push(child);
    const end = outcomeOf(child);
    // The durability warning is logged before the node starts.
    child.stdout.once("data", () => child.kill("SIGTERM"));
    expect(await end).toMatchObject({ code: 0, signal: null });
  });
});

describe("a failed start logs one fatal line", () => {
  it("when a port is in use", async () => {
    const other = createServer().listen(0, "127.0.0.1");
    await new Promise((resolve) => other.once("listening", resolve));
    const { port } = other.address() as AddressInfo;
    const line = await serveInVain(["--mqtt-port", String(port)]);
    expect(line).toMatchObject({ code: "port_taken", msg: expect.stringContaining(String(port)) });
    other.close();
  });

  it("when another node uses the data directory", async () => {
    const { child, end } = await serve();
    const line = await serveInVain([]);
    expect(line).toMatchObject({ code: "directory_locked", msg: expect.stringContaining(directory) });
    child.kill("SIGTERM");
    expect((await end).code).toBe(0);
  });

  it("when the data directory cannot be created", async () => {
    const file = join(directory, "file");
    await writeFile(file, "");
    const line = await serveInVain(["--data-dir", join(file, "data")]);
    expect(line.msg).toMatch(/^the node cannot start: /);
  });

  it("with the file and offset when the log is corrupt in the middle, and leaves the file unchanged", async () => {
    const { child, ready, end } = await serve();
    for (let i = 0; i < 20; i += 1) {
      await fetch(`http://${ready["http"]}/topics/a/messages`, { method: "POST", body: `message ${i}` });
    }
    child.kill("SIGKILL");
    await end;
    const logs = join(directory, "groups", "0", "log");
    const [name = ""] = (await readdir(logs)).filter((file) => file.endsWith(".seg")).sort();
    const bytes = await readFile(join(logs, name));
    bytes[bytes.indexOf("message 7")]! ^= 1;
    await writeFile(join(logs, name), bytes);
    const line = await serveInVain([]);
    expect(line).toMatchObject({ code: "log_corrupt", msg: expect.stringContaining(join(logs, name)) });
    expect(line.msg).toMatch(/offset \d+/);
    expect((await readFile(join(logs, name))).equals(bytes)).toBe(true);
  });

  it("even at log level silent", async () => {
    const other = createServer().listen(0, "127.0.0.1");
    await new Promise((resolve) => other.once("listening", resolve));
    const { port } = other.address() as AddressInfo;
    const line = await serveInVain(["--http-port", String(port)], { JANGADA_LOG_LEVEL: "silent" });
    expect(line["code"]).toBe("port_taken");
    other.close();
  });
});

describe("configuration", () => {
  it("can be read from a file", async () => {
    const file = join(directory, "jangada.yaml");
    await writeFile(file, "node-id: 9\nlog-level: silent\n");
    const { child, ready, end } = await serve(["--config", file]);
    expect(ready["nodeId"]).toBe("9");
    child.kill("SIGTERM");
    await end;
  });

  it("that is invalid gives exit code 2 and a one-line error", async () => {
    const { code, stdout, stderr } = await run(["serve", "--mqtt-port", "70000"]);
    expect({ code, stdout: stdout.toString(), stderr }).toEqual({
      code: 2,
      stdout: "",
      stderr: 'jangada: flag --mqtt-port: must be a whole number from 0 to 65535, not "70000"\n',
    });
  });
});

describe("the client commands against a real node", () => {
  it("publish, subscribe, list, show and delete", async () => {
    const { child, ready, end } = await serve();
    const env = { JANGADA_URL: `http://${String(ready["http"])}` };
    const said = async (args: string[], input = ""): Promise<string> => {
      const outcome = await run(args, { env, input });
      expect(outcome, args.join(" ")).toMatchObject({ code: 0, stderr: "" });
      return outcome.stdout.toString();
    };
    await said(["topics", "create", "praça/1", "--retention-age", "1h", "--retention-bytes", "10MiB"]);
    const id = (await said(["pub", "praça/1", "olá\r\nmundo"])).trim();
    expect(id).not.toBe("");
    await said(["pub", "praça/1", "--ndjson"], '"a"\n"b"\n');
    const all = await said(["sub", "praça/1", "--from", "earliest", "--count", "3"]);
    expect(all.startsWith("olá\r\nmundo\n")).toBe(true);
    const rest = await said(["sub", "praça/#", "--from", id, "--count", "2", "--format", "json"]);
    expect(linesOf(rest)).toMatchObject([{ topic: "praça/1", offset: 1 }, { offset: 2 }]);
    expect(await said(["topics", "ls", "--prefix", "pra"])).toBe("praça/1\t3 messages\t17 bytes\n");
    expect(JSON.parse(await said(["topics", "show", "praça/1", "--json"]))).toMatchObject({
      name: "praça/1",
    });
    await said(["topics", "delete", "praça/1"]);
    const gone = await run(["topics", "show", "praça/1"], { env });
    expect(gone).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^jangada: topic_not_found: [^\n]+\n$/),
    });
    child.kill("SIGTERM");
    await end;
  });
});

describe("Node's runtime options", () => {
  beforeEach(({ skip }) => {
    if (process.platform !== "linux") skip("this needs Linux");
  });
  const commandOf = ({ child }: Serving) => readFile(`/proc/${child.pid}/cmdline`, "utf8");

  it("are added without changing the process id, and signals still arrive", async () => {
    const node = await serve([], { NODE_OPTIONS: "--v8-pool-size=2" });
    expect(await commandOf(node)).toContain("--max-semi-space-size=");
    expect(await commandOf(node)).not.toContain("--v8-pool-size");
    node.child.kill("SIGTERM");
    expect(await node.end).toMatchObject({ code: 0, stderr: "" });
  });

  it("are derived from --memory", async () => {
    const node = await serve(["--memory", "256MiB"], { NODE_OPTIONS: "" });
    expect(await commandOf(node)).toContain("--max-old-space-size=146\0--max-semi-space-size=2\0");
  });

  it("are not added when a file is passed as /dev/fd/N, because adding them could close that descriptor", async () => {
    const node = await serve([], { NODE_OPTIONS: "", SECRET: "/dev/fd/3" });
    expect(await commandOf(node)).not.toContain("--max-semi-space-size=");
  });
});

it("--memory acts like a container limit of that size, and cannot raise the real limit", async () => {
  const doctor = async (size: string): Promise<string> =>
    (await run(["doctor", "--memory", size, "--mqtt-port=0", "--http-port=0"])).stdout.toString();
  expect(await doctor("256MiB")).toMatch(/256MiB of memory, .*: 51.2MiB for state and clients/);
  expect(await doctor("900TiB")).toContain("--memory has no effect");
});

it("with too little memory, the node refuses to start and says how much it needs", async () => {
  const NODE_OPTIONS = "--import=data:text/javascript,process.constrainedMemory=()=>104857600";
  expect(await serveInVain([], { NODE_OPTIONS })).toMatchObject({
    code: "memory_too_small",
    msg: expect.stringMatching(/needs 128 ?MiB of memory, and has 100 MiB/),
  });
});
