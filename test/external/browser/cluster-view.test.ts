/** Tests the Cluster tab's backup button and its links to clients. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import type { ClientList } from "../../../clients/js/src/wire.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { adminPages } from "./admin-page.ts";

const start = adminPages();

// The second origin imitates plain HTTP to another machine, where a browser sends no `Sec-Fetch-Site` header.
it.each([undefined, "http://pi.example"])(
  "the backup button downloads a valid backup straight from the node (%s)",
  async (url) => {
    const ui = await start({ httpHosts: ["pi.example"] }, url !== undefined);
    await ui.logIn(url);
    await ui.page.getByRole("link", { name: "Cluster" }).tap();
    const [download] = await Promise.all([ui.page.waitForEvent("download"), ui.tap("Download a backup")]);
    expect(download.url()).toBe(`${url ?? ui.node.url}/backup`);
    expect(download.suggestedFilename()).toMatch(/^jangada-\d{4}-\d\d-\d\d\.backup$/);
    const program = join(repositoryRoot(), "dist/jangada.js");
    await promisify(execFile)(process.execPath, [program, "backup", "verify", await download.path()]);
    await ui.shows(".notice", "requested a backup");
  },
);

it("a failed backup download shows its cause: no administrator, no leader, or a reset connection", async () => {
  const ui = await start();
  const { page } = ui;
  await ui.visit("cluster");
  await page.getByRole("button", { name: "Download a backup" }).press("Enter");
  await ui.shows(".notice.failure", "first add an administrator");
  await ui.logIn();
  await ui.visit("cluster");
  const busy = {
    status: 503,
    contentType: "application/problem+json",
    json: { detail: "there is no leader" },
  };
  await page.route("**/backup", (route) => route.fulfill(busy));
  await ui.tap("Download a backup");
  await ui.shows(".notice.failure", "the backup failed: there is no leader");
  await ui.judge("backup");
  await page.route("**/backup", (route) => route.abort("connectionreset"));
  await ui.tap("Download a backup");
  await ui.shows(".notice.failure", "the node did not send it");
});

it("on the Cluster tab, an SSE client's name in a ranking or a problem links to that client's page", async () => {
  const ui = await start();
  const { page, node } = ui;
  const stream = await fetch(`${node.url}/topic/stream?topic=room/%23`);
  onTestFinished(() => stream.body?.cancel());
  const { clients } = (await (await fetch(`${node.url}/cluster/clients`)).json()) as ClientList;
  const client = clients[0]!;
  const problem = { ...client, kind: "slow_client", subject: client.id, cause: "", remedy: "", topics: [] };
  const overview = (await (await fetch(`${node.url}/overview`)).json()) as object;
  await page.route("**/overview?*", (route) =>
    route.fulfill({ json: { ...overview, slow: [client], problems: [problem] } }),
  );
  for (const name of [client.id, `Show ${client.id}`]) {
    await ui.visit("cluster");
    await page.getByRole("link", { name, exact: true }).tap();
    await ui.shows("main", "room/#");
  }
});

it("the Cluster tab says how many more members may fail", async () => {
  const ui = await start();
  await ui.visit("cluster");
  await ui.shows(".tolerance", "No member may fail: node 1 is the only voter.");
});
