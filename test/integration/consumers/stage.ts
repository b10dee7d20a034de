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
}
