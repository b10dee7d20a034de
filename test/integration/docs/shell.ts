/**
 * Runs a guide's commands as a reader would, in a temporary folder. The node has its own process. All other commands
 * share one shell, so variables and background jobs carry over. The documented ports are replaced with free ones, and
 * the node listens only on loopback.
 */
import { spawn } from "node:child_process";
import { mkdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished, vi } from "vitest";
import { quoted } from "../../../common/format.ts";
import { Child } from "../../../load/lib/children.ts";
import { builtFile, repositoryRoot } from "../../../load/lib/paths.ts";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";

const PATIENCE = { timeout: 30_000, interval: 20 } as const;
const JANGADA = `${quoted(process.execPath)} ${quoted(builtFile("jangada.js"))}`;
/** The documented ports, in the order of the free ports that replace them. */
const DOCUMENTED_PORTS = ["8080", "1883", "8443", "8883", "3000", "8000"];

export class Shell {
  readonly folder = temporaryDirectory("guide");
  readonly #firstPort: number;
  readonly #process;
  #node: Child | undefined;
  #printed = "";

  private constructor(firstPort: number) {
    this.#firstPort = firstPort;
    // The reader has installed Jangada in this folder.
    mkdirSync(join(this.folder, "node_modules"));
    symlinkSync(repositoryRoot(), join(this.folder, "node_modules", "jangada"));
    // The shell gets its own process group, so that its background jobs can be stopped together with it.
    this.#process = spawn("sh", { cwd: this.folder, env: { PATH: process.env["PATH"] }, detached: true });
    this.#process.stdin.write("exec 2>&1\n");
    this.#process.stdout.setEncoding("utf8").on("data", (text: string) => {
      this.#printed += text;
    });
  }

  static async open(): Promise<Shell> {
    const shell = new Shell(await freePort(DOCUMENTED_PORTS.length));
    onTestFinished(() => shell.#close());
    return shell;
  }

  /** A page's text with the ports that are used here. */
  localised(text: string): string {
    const ports = new RegExp(`\\b(${DOCUMENTED_PORTS.join("|")})\\b`, "g");
    return text.replace(ports, (port) => String(this.#firstPort + DOCUMENTED_PORTS.indexOf(port)));
  }

  /** Runs the commands in order and returns their output. Throws if one fails. */
  async type(commands: readonly string[]): Promise<string> {
    let printed = "";
    for (const command of commands) {
      if (command.startsWith("npx jangada serve")) await this.#serve(command);
      else printed += await this.#run(command);
    }
    return printed;
  }

  async #serve(command: string): Promise<void> {
    await this.#node?.stop("SIGINT");
    const tls = command.includes("--tls-cert") ? " --https-port 8443 --mqtts-port 8883" : "";
    const line = `${command.replace("0.0.0.0", "127.0.0.1")} --http-port 8080 --mqtt-port 1883${tls}`;
    this.#node = await Child.start("sh", ["-c", `exec ${this.#translated(line)}`], { cwd: this.folder });
    const isReady = (said: string): true | undefined => said.includes('"msg":"ready"') || undefined;
    await this.#node.waitForLine(isReady, PATIENCE.timeout, "the node is ready");
  }

  /** A command in the background counts as started once it has printed a line. */
  async #run(command: string): Promise<string> {
    this.#printed = "";
    this.#process.stdin.write(`${this.#translated(command)}\necho "[status $?]"\n`);
    const status = await this.#awaited(() => /\[status (\d+)\]\n/.exec(this.#printed), command);
    const printed = (): string => this.#printed.replace(status[0], "");
    if (status[1] !== "0") throw new Error(`this command failed: ${command}\n${printed()}`);
    if (command.endsWith("&")) await this.#awaited(() => /\n/.exec(printed()), command);
    return printed();
  }

  #awaited(find: () => RegExpExecArray | null, command: string): Promise<RegExpExecArray> {
    return vi.waitFor(() => {
      const found = find();
      if (found === null) throw new Error(`this command is still running: ${command}\n${this.#printed}`);
      return found;
    }, PATIENCE);
  }

  #translated(command: string): string {
    const withPort = command.replace(/^mosquitto_\w+\b(?!.* -p )/, "$& -p 1883");
    return this.localised(withPort).replace("npx jangada", () => JANGADA);
  }

  async #close(): Promise<void> {
    if (this.#process.pid !== undefined) process.kill(-this.#process.pid, "SIGKILL");
    await this.#node?.stop("SIGKILL");
    removeDirectory(this.folder);
  }
}
