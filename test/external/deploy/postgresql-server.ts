/** A real PostgreSQL server for one test, with a temporary directory and a free port. Its programs must be on the PATH. */
import { execFile, execFileSync } from "node:child_process";
import { chownSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";

/** PostgreSQL refuses to run as root, so root runs it as the user nobody. */
const NOBODY = 65_534;
const IS_ROOT = process.getuid?.() === 0;
const AS_OWNER = IS_ROOT ? ["setpriv", `--reuid=${NOBODY}`, `--regid=${NOBODY}`, "--clear-groups"] : [];

export class PostgresqlServer {
  readonly url: string;
  readonly #directory = temporaryDirectory("postgresql");
  readonly #port: number;
  #server: Child | undefined;

  private constructor(port: number) {
    this.#port = port;
    this.url = `postgresql://fleet@127.0.0.1:${port}/postgres`;
  }

  static async open(): Promise<PostgresqlServer> {
    const database = new PostgresqlServer(await freePort());
    const directory = database.#directory;
    onTestFinished(async () => {
      await database.#server?.stop("SIGQUIT");
      removeDirectory(directory);
    });
    if (IS_ROOT) chownSync(directory, NOBODY, NOBODY);
    const settings = ["--username=fleet", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync"];
    execFileSync("env", [...AS_OWNER, "initdb", ...settings, directory], { cwd: directory });
    await database.start();
    return database;
  }

  async start(): Promise<void> {
    const flags = ["-D", this.#directory, "-h", "127.0.0.1", "-p", String(this.#port), "-k", ""];
    this.#server = await Child.start("env", [...AS_OWNER, "postgres", ...flags], { cwd: this.#directory });
    const isReady = (line: string): true | undefined =>
      line.includes("ready to accept connections") || undefined;
    await this.#server.waitForLine(isReady, 60_000, "the database is ready");
  }

  /** Kills all processes of the server at once, so that its next start has to recover from the log. */
  async kill(): Promise<void> {
    const server = this.#server;
    if (server === undefined) return;
    server.signal("SIGSTOP");
    const children = readFileSync(
      join("/proc", String(server.pid), "task", String(server.pid), "children"),
      "utf8",
    );
    for (const pid of children.match(/\d+/g) ?? []) process.kill(Number(pid), "SIGKILL");
    await server.stop("SIGKILL");
    await expect(this.query("SELECT 1")).rejects.toThrow();
  }

  /** Runs a statement, and returns each row as one line, with `|` between its columns. */
  async query(sql: string): Promise<string[]> {
    const flags = ["--no-psqlrc", "--quiet", "--tuples-only", "--no-align", "--command", sql, this.url];
    const { stdout } = await promisify(execFile)("psql", flags, { maxBuffer: 1 << 28 });
    return stdout.split("\n").slice(0, -1);
  }

  async count(table: string): Promise<number> {
    return Number(await this.query(`SELECT count(*) FROM ${table}`));
  }
}
