/** A node with users, for the tests of who may work on jobs and reply to requests. */
import { expect } from "vitest";
import { splitLine } from "../../../src/cli/completion/shell-words.ts";
import { run } from "../cli/in-process.ts";
import { asLocalAdministrator, type Logged, type Settings, started } from "../edges/stage.ts";
import { as, PASSWORD } from "../http/access/closed-host.ts";
import { Api } from "./api.ts";

export class Site {
  readonly node: Logged;
  readonly root: Api;

  constructor(node: Logged) {
    this.node = node;
    this.root = new Api(node.url, asLocalAdministrator(node));
  }

  static async start(settings: Settings = {}): Promise<Site> {
    const site = new Site(await started(settings));
    await site.root.do("POST /access/users", { name: "root", password: PASSWORD, groups: ["@admins"] });
    return site;
  }

  /** Restarts the node without a limit on the cluster version. */
  async upgraded(): Promise<Site> {
    await this.node.stop();
    const site = new Site(await started({ dataDir: this.node.dataDir }));
    await expect.poll(async () => (await site.root.do("GET /overview")).behaviour).toBe(12);
    return site;
  }

  async grant(to: string, right: string, filter: string): Promise<void> {
    await this.root.do("POST /access/grants", { to, rights: [right], filter });
  }

  /** Adds a user who may read these filters. */
  async user(name: string, ...filters: readonly string[]): Promise<Api> {
    await this.root.do("POST /access/users", { name, password: PASSWORD });
    for (const filter of filters) await this.grant(name, "read", filter);
    return this.as(name);
  }

  as(name: string): Api {
    return new Api(this.node.url, as(name));
  }

  /** Runs a command line that begins with `jangada` as the local administrator, and returns all that it prints. */
  async cli(line: string): Promise<string> {
    const [, ...args] = splitLine(`${line} `).words;
    const { stdout, stderr } = await run([...args, "--data-dir", this.node.dataDir]);
    return `${stdout}${stderr}`;
  }

  /** Returns the overview's problem with the missing upgrade steps, and the commands in its remedy. */
  async steps(viewer = this.root): Promise<{ cause: string; commands: string[] } | undefined> {
    const problems: { kind: string; cause: string; remedy: string }[] = (await viewer.do("GET /overview"))
      .problems;
    const [problem, another] = problems.filter(({ kind }) => kind === "upgrade_steps");
    expect(another).toBeUndefined();
    return problem && { cause: problem.cause, commands: problem.remedy.match(/(?<=`)jangada [^`]*/g) ?? [] };
  }
}
