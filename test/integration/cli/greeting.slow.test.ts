/** Tests what a starting node prints: plain text on a terminal, and JSON otherwise. */
import { execSync } from "node:child_process";
import { mkdirSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { quoted } from "../../../common/format.ts";
import { networkLines, programWords } from "../../../src/cli/serve/greeting.ts";
import { localAddress } from "../../../src/config/hosts.ts";
import { emptyFolder, inTerminal, needs } from "./pseudo-terminal.ts";
import { node, outcomeOf, PROGRAM, saying, start } from "./support.ts";

const FREE_PORTS = { JANGADA_MQTT_PORT: "0", JANGADA_HTTP_PORT: "0" };

it("on a terminal, a node prints the dashboard's address and working example commands", async (context) => {
  needs(context, "script");
  const cwd = emptyFolder();
  const terminal = inTerminal([process.execPath, PROGRAM], cwd, FREE_PORTS);
  const screen = await terminal.shows(" help\n");
  expect(screen).not.toContain('"msg"');
  expect(screen).toContain(join(cwd, "data"));
  const page = await fetch(/Dashboard +(\S+)/.exec(screen)?.[1] ?? "");
  expect(await page.text()).toContain("<title>Jangada");
  const [pub, sub] = screen.match(/^ {2}node .*/gm) ?? [];
  expect(execSync(`${pub} && ${sub} --count 1`, { cwd, encoding: "utf8" })).toMatch(/\nhello\n$/);
  terminal.type("\u0003");
  expect(await terminal.exitCode).toBe(0);
});

it("on a terminal, a failed start is explained in plain text even at log level silent", async (context) => {
  needs(context, "script");
  const { port } = new URL((await node(() => undefined)).url);
  const words = [process.execPath, PROGRAM, "--http-port", port, "--log-level", "silent"];
  const terminal = inTerminal(words, emptyFolder(), FREE_PORTS);
  expect(await terminal.exitCode).toBe(1);
  expect(await terminal.shows(`HTTP port ${port} on 127.0.0.1 is taken`)).not.toContain('"msg"');
});

it("without a command, jangada accepts the flags of serve and writes only JSON to a pipe", async () => {
  const child = start(["--data-dir", emptyFolder(), "--node-id", "7"], FREE_PORTS);
  onTestFinished(() => void child.kill("SIGKILL"));
  const end = outcomeOf(child);
  await saying(child.stdout, '"msg":"ready"');
  child.kill("SIGTERM");
  const lines = (await end).stdout.toString().trim().split("\n");
  expect(lines.map((line): unknown => JSON.parse(line))).toContainEqual(
    expect.objectContaining({ msg: "ready", nodeId: "7" }),
  );
});

it("example commands start with jangada, npx jangada or node, depending on how the program is installed", () => {
  const project = emptyFolder();
  const bin = join(project, "node_modules/.bin");
  mkdirSync(bin, { recursive: true });
  symlinkSync(process.execPath, join(bin, "jangada"));
  expect(programWords(join(bin, "jangada"), project, bin)).toBe("npx jangada");
  expect(programWords(join(bin, "jangada"), emptyFolder(), bin)).toBe(`node ${quoted(process.execPath)}`);
  expect(programWords("/usr/bin/jangada", project, "/bin:/usr/bin")).toBe("jangada");
  expect(programWords(PROGRAM, dirname(dirname(PROGRAM)), "/bin")).toBe("node dist/jangada.js");
});

it("a wildcard listen address is shown as loopback", () => {
  expect(["0.0.0.0:1", "[::]:1", "10.0.0.0:1"].map(localAddress)).toEqual([
    "127.0.0.1:1",
    "[::1]:1",
    "10.0.0.0:1",
  ]);
});

it("the LAN address for devices is shown only when the node listens on all interfaces", () => {
  const card = (address: string, internal: boolean) => [
    { address, internal, family: "IPv4" as const, netmask: "", mac: "", cidr: null },
  ];
  const interfaces = { lo: card("127.0.0.1", true), eth0: card("192.168.1.7", false) };
  expect(networkLines("0.0.0.0:1883", interfaces)).toEqual([expect.stringMatching(/ at 192.168.1.7$/)]);
  expect(networkLines("127.0.0.1:1883", interfaces)).toEqual([]);
});
