/** Runs an example app as in production: behind nginx, on three nodes of the installed package. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { expect, onTestFailed, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { Child, type SpawnOptions } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { freePort } from "../../../load/lib/support.ts";
import { PROXIES } from "../recipes/proxies.ts";
import { emptyFolder, textAt } from "./support.ts";

export interface Deployment {
  /** The URL of nginx. */
  readonly site: string;
  readonly client: Jangada;
  /** Runs another script of the app until the test ends. */
  run(script: string, env?: Record<string, string>): Promise<Child>;
  /** Stops the app, waits until nginx has sent the page a 502, calls `meanwhile`, and starts the app again. */
  redeploy(page: Page, meanwhile?: () => Promise<unknown>): Promise<void>;
  /**
   * Kills each node in turn, calls `meanwhile`, and restarts the node. This includes the leader and the node
   * that the app uses, which are both chosen at random.
   */
  killEachNode(meanwhile: () => Promise<unknown>): Promise<void>;
}

interface Member {
  readonly url: string;
  child: Child;
  start(): Promise<Child>;
}

/** Runs a program until the test ends, and prints its last output if the test fails. */
export async function runProgram(program: string, args: string[], options: SpawnOptions): Promise<Child> {
  const child = await Child.start(program, args, options);
  onTestFailed(() => void process.stderr.write(`${args.join(" ")}\n${child.tail}\n`));
  onTestFinished(async () => void (await child.stop(options.endsItsChildren ? "SIGTERM" : "SIGKILL")));
  return child;
}

async function untilReady({ url }: Member): Promise<void> {
  await expect.poll(() => textAt(`${url}/readyz`), { interval: 200 }).toBeDefined();
}

async function startCluster(cwd: string): Promise<Member[]> {
  const ids = ["1", "2", "3"];
  const peers = await Promise.all(ids.map(async (id) => `${id}=127.0.0.1:${await freePort()}`));
  const nodes: Member[] = [];
  for (const id of ids) {
    const port = await freePort();
    const flags = `--initial-cluster ${peers.join()} --node-id ${id} --http-port ${port} --mqtt-port 0`;
    const args = ["node_modules/.bin/jangada", "serve", ...flags.split(" "), "--data-dir", emptyFolder()];
    // With these options a node does not restart itself in a second process, which SIGKILL would miss.
    const env = { NODE_OPTIONS: "--max-semi-space-size=16 --v8-pool-size=1" };
    const start = (): Promise<Child> => runProgram(process.execPath, args, { cwd, env });
    nodes.push({ url: `http://127.0.0.1:${port}`, child: await start(), start });
  }
  await Promise.all(nodes.map(untilReady));
  return nodes;
}

/** Starts nginx without any settings for streams, so it responds with 502 while the app is down. */
async function startNginx(appPort: number): Promise<string> {
  const directory = emptyFolder();
  const address = `127.0.0.1:${await freePort()}`;
  writeFileSync(
    join(directory, "nginx.conf"),
    `events {}
    http {
      access_log off;
      upstream app { server localhost:${appPort} max_fails=0; }
      server {
        listen ${address};
        location / { proxy_pass http://app; }
      }
    }`,
  );
  const { args } = PROXIES.nginx.command(directory);
  await runProgram(findProgram("nginx") ?? "/usr/sbin/nginx", [...args], { endsItsChildren: true });
  return `http://${address}`;
}

/** Deploys the app whose copy is in the folder `name` of a project. */
export async function deploy(project: string, name: string): Promise<Deployment> {
  const nodes = await startCluster(project);
  const urls = nodes.map(({ url }) => url);
  const client = new Jangada(urls);
  onTestFinished(() => client.close());
  const port = await freePort();
  const site = await startNginx(port);
  const run: Deployment["run"] = (script, env) =>
    runProgram(process.execPath, [join(name, script)], {
      cwd: project,
      env: { JANGADA_URL: urls.join(), ...env },
    });
  const startApp = async (): Promise<Child> => {
    const child = await run("server.js", { PORT: String(port) });
    await expect.poll(() => textAt(site), { interval: 200 }).toContain("<main>");
    return child;
  };
  let app = await startApp();
  return {
    site,
    client,
    run,
    async redeploy(page, meanwhile) {
      const refused = page.waitForResponse((got) => got.url().includes("/events") && got.status() === 502);
      await Promise.all([refused, app.stop()]);
      await meanwhile?.();
      app = await startApp();
    },
    async killEachNode(meanwhile) {
      for (const node of nodes) {
        await node.child.stop("SIGKILL");
        await meanwhile();
        node.child = await node.start();
        await untilReady(node);
      }
    },
  };
}
