/** Helpers that write mosquitto's files to a folder, run the import in this process, and start a real mosquitto if installed. */
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { userInfo } from "node:os";
import { dirname, join } from "node:path";
import mqtt, { type IClientOptions, type MqttClient } from "mqtt";
import { expect, onTestFinished, type TestContext } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { waitUntil } from "../../../load/lib/support.ts";
import { run } from "../cli/in-process.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";

export const PATIENCE_MS = 30_000;

export interface Imported {
  readonly code: number | null;
  readonly out: string;
  readonly notes: string;
  readonly all: string;
}

export class Site {
  readonly folder = emptyFolder();

  /** Writes the files. `@/` in their text is replaced with the folder's path. */
  constructor(files: Readonly<Record<string, string>> = {}) {
    for (const [name, text] of Object.entries(files)) this.write(name, text);
  }

  path(name: string): string {
    return join(this.folder, name);
  }

  write(name: string, text: string): void {
    mkdirSync(dirname(this.path(name)), { recursive: true });
    writeFileSync(this.path(name), text.replaceAll("@/", `${this.folder}/`));
  }

  /** Creates `certs/` with a CA, a certificate for localhost, and one for each of the clients. */
  async certify(...clients: readonly string[]): Promise<void> {
    const dir = ["--dir", this.path("certs")];
    expect((await run(["certs", "init", "--names", "localhost,127.0.0.1", ...dir])).code).toBe(0);
    for (const client of clients) expect((await run(["certs", "client", client, ...dir])).code).toBe(0);
  }

  addUsers(users: Readonly<Record<string, string>>, file = "passwd"): void {
    this.write(
      file,
      Object.entries(users)
        .map(([name, password]) => `${name}:${password}\n`)
        .join(""),
    );
    execFileSync("mosquitto_passwd", ["-U", this.path(file)], { stdio: "ignore" });
  }

  /** Runs the import. The settings file and the data directory go into the folder, unless the flags name others. */
  async import(flags: readonly string[] = [], file = "mosquitto.conf"): Promise<Imported> {
    const own = [
      "--out",
      this.path("jangada.yaml"),
      ...(flags.includes("--data-dir") ? [] : ["--data-dir", this.path("data")]),
    ];
    const { code, stdout, stderr } = await run(["import", "mosquitto", this.path(file), ...own, ...flags]);
    const [out = "", notes = ""] = [String(stdout), stderr].map((text) =>
      text.replaceAll(`${this.folder}/`, ""),
    );
    return { code, out, notes, all: out + notes };
  }
}

/** Returns the mosquitto program, or skips the test. The variable `MOSQUITTO` selects another build. */
export function mosquittoOr(skip: TestContext["skip"]): string {
  return process.env["MOSQUITTO"] ?? findProgram("mosquitto") ?? skip("mosquitto is not installed here");
}

/** A config line that keeps mosquitto on the current account. Run as root, it would switch to one that cannot read the files. */
export const OWN_ACCOUNT = `user ${userInfo().username}`;

function listens(port: number): Promise<boolean> {
  const socket = connect({ host: "127.0.0.1", port });
  return new Promise<boolean>((resolve) => {
    socket.on("connect", () => resolve(true)).on("error", () => resolve(false));
  }).finally(() => socket.destroy());
}

export async function startMosquitto(program: string, conf: string, port: number): Promise<Child> {
  const child = await Child.start(program, ["-c", conf]);
  onTestFinished(async () => void (await child.stop()));
  expect(await waitUntil(() => listens(port), PATIENCE_MS), child.tail).toBe(true);
  return child;
}

export async function clientOf(options: IClientOptions): Promise<MqttClient> {
  const client = await mqtt.connectAsync({ host: "127.0.0.1", reconnectPeriod: 0, ...options });
  client.on("error", () => undefined);
  onTestFinished(() => client.endAsync(true));
  return client;
}
