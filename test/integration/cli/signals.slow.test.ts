/** Tests how a node reacts to SIGHUP, SIGUSR1 and SIGUSR2, and to its terminal being closed. */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "node:tls";
import { describe, expect, it, onTestFinished } from "vitest";
import { quoted } from "../../../common/format.ts";
import { freePort } from "../../../load/lib/support.ts";
import { eventually } from "../../support/eventually.ts";
import { certify, root } from "../tls/certificates.ts";
import { type Line, placeOf } from "../tls/support.ts";
import { emptyFolder, needs } from "./pseudo-terminal.ts";
import { outcomeOf, PROGRAM, node as standIn, start } from "./support.ts";

const PORTS = ["mqtt", "http", "mqtts", "https"].flatMap((name) => [`--${name}-port`, "0"]);
/** If a signal wrongly opens a debugger, this setting makes it use a free port. */
const ENV = { NODE_OPTIONS: "--inspect-port=0" };

interface Serving {
  readonly child: ChildProcessWithoutNullStreams;
  /** Resolves with the first log line that has these fields. */
  logs(facts: object): Promise<Line>;
  /** Stops the node, and expects exit code 0 and nothing on standard error. */
  stop(): Promise<void>;
}

function serve(folder: string, ...args: readonly string[]): Serving {
  const child = start(["serve", "--data-dir", join(folder, "data"), ...PORTS, ...args], ENV);
  onTestFinished(() => void child.kill("SIGKILL"));
  const end = outcomeOf(child);
  let said = "";
  child.stdout.on("data", (chunk) => {
    said += chunk;
  });
  const lines = (): Line[] =>
    said
      .split("\n")
      .slice(0, -1)
      .map((line) => JSON.parse(line));
  return {
    child,
    logs: (facts) =>
      eventually(() => {
        const wanted = expect.objectContaining(facts);
        expect(lines()).toContainEqual(wanted);
        return lines().find((line) => wanted.asymmetricMatch(line))!;
      }),
    async stop() {
      child.kill("SIGTERM");
      expect(await end).toMatchObject({ code: 0, stderr: "" });
    },
  };
}

async function writeCertificate(file: string, name: string): Promise<void> {
  const { cert, key } = await certify(`CN=${name}`, { by: root, names: ["127.0.0.1"] });
  writeFileSync(file, cert + key, { mode: 0o600 });
}

async function servedName(address: unknown): Promise<unknown> {
  const socket = connect({ ...placeOf(String(address)), ca: root.cert });
  await once(socket, "secureConnect");
  const { subject } = socket.getPeerCertificate();
  socket.destroy();
  return subject.CN;
}

const RELOADED = { signal: "SIGHUP", msg: expect.stringMatching(/^the TLS files were reloaded/) };

describe("SIGHUP", () => {
  it("reloads the certificate, keeps the old one if the files are invalid, and logs both at any log level", async () => {
    const folder = emptyFolder();
    const file = join(folder, "server.pem");
    await writeCertificate(file, "first");
    const node = serve(folder, "--tls-cert", file, "--log-level", "fatal");
    const { https } = await node.logs({ msg: "ready" });
    await writeCertificate(file, "second");
    node.child.kill("SIGHUP");
    await node.logs(RELOADED);
    expect(await servedName(https)).toBe("second");
    writeFileSync(file, "half a file");
    node.child.kill("SIGHUP");
    await node.logs({ signal: "SIGHUP", level: 50, reason: expect.stringContaining("--tls-cert") });
    expect(await servedName(https)).toBe("second");
    await node.stop();
  });

  it("on a node without TLS logs that there is nothing to reload", async () => {
    const node = serve(emptyFolder());
    await node.logs({ msg: "ready" });
    node.child.kill("SIGHUP");
    await node.logs({ msg: "there are no TLS files to reload; changed settings need a restart" });
    await node.stop();
  });

  it("is handled by a node that is still starting and waiting for its peers", async () => {
    const folder = emptyFolder();
    const [file, secret] = [join(folder, "server.pem"), join(folder, "secret")];
    await writeCertificate(file, "first");
    writeFileSync(secret, "the secret of this test's cluster", { mode: 0o600 });
    const members = `1=127.0.0.1:${await freePort()},2=127.0.0.1:${await freePort()}`;
    const cluster = ["--node-id", "1", "--initial-cluster", members, "--cluster-secret-file", secret];
    const node = serve(folder, "--tls-cert", file, "--durability", "os", ...cluster);
    // This warning is logged before the node's modules are loaded, so it shows that the node is still starting.
    await node.logs({ durability: "os" });
    node.child.kill("SIGHUP");
    await node.logs(RELOADED);
    await node.stop();
  });
});

it.each(["SIGUSR1", "SIGUSR2"] as const)(
  "the signal %s neither opens a debugger nor stops the node",
  async (signal) => {
    const node = serve(emptyFolder());
    await node.logs({ msg: "ready" });
    node.child.kill(signal);
    await node.logs({ signal, msg: expect.stringMatching(/^the signal is ignored/) });
    await node.stop();
  },
);

it("SIGUSR1 opens no debugger in a client command", async () => {
  const server = await standIn((_request, response) => {
    child.kill("SIGUSR1");
    response.writeHead(200, { "content-type": "application/json" }).end('{"topics":[],"next":null}');
  });
  const child = start(["topics", "ls", "--url", server.url], ENV);
  const { code, stderr } = await outcomeOf(child);
  expect(code).toBe(0);
  expect(stderr).not.toContain("Debugger");
});

it("on a terminal, SIGHUP reloads, and closing the terminal stops the node cleanly", async (context) => {
  needs(context, "script");
  const folder = emptyFolder();
  const words = [process.execPath, PROGRAM, "serve", ...PORTS].map(quoted).join(" ");
  // The shell outlives the terminal, forwards SIGHUP as an interactive shell does, and records the exit code.
  const line = `trap 'kill -HUP $node' HUP; ${words} & node=$!; echo $node > pid; wait $node; wait $node; echo $? > code`;
  const terminal = spawn("script", ["-qefc", line, "/dev/null"], {
    cwd: folder,
    env: { PATH: process.env["PATH"], SHELL: "/bin/sh" },
  });
  const noted = (name: string): string => readFileSync(join(folder, name), "utf8");
  onTestFinished(() => {
    terminal.kill("SIGKILL");
    if (!existsSync(join(folder, "code"))) process.kill(Number(noted("pid")), "SIGKILL");
  });
  let screen = "";
  terminal.stdout.on("data", (chunk) => {
    screen += chunk;
  });
  await eventually(() => expect(screen).toContain("http://127.0.0.1"));
  process.kill(Number(noted("pid")), "SIGHUP");
  await eventually(() => expect(screen).toContain("no TLS files to reload"));
  expect(existsSync(join(folder, "data", "admin.json"))).toBe(true);
  terminal.kill("SIGKILL");
  await eventually(() => expect(noted("code")).toBe("0\n"));
  expect(existsSync(join(folder, "data", "admin.json"))).toBe(false);
});
