/** Tests what the dashboard shows once its node has lost the quorum, and once that node has died. */
import { expect, it, onTestFinished } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { AdminPage, adminPages } from "./admin-page.ts";
import { PATIENCE } from "./support.ts";

const start = adminPages();

it("without a quorum or a node, the page is dimmed, claims no empty list, and links to the other members", async () => {
  const directory = temporaryDirectory("dashboard-outage");
  const cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(directory) });
  onTestFinished(async () => {
    await cluster.close();
    removeDirectory(directory);
  });
  const asked = await cluster.follower();
  const others = cluster.nodes.filter((node) => node !== asked);
  const urlOf = ({ http }: typeof asked): string => `http://${http.host}:${http.port}`;
  const { node, page } = await start();
  const ui = new AdminPage({ ...node, url: urlOf(asked) }, page);
  const states = (): Promise<string[]> =>
    page.locator("[aria-label=Members] [data-name=State]").allTextContents();
  const links = (): Promise<unknown> =>
    page.evaluate('[...document.querySelectorAll(".alarm a[title]")].map((a) => a.href)');
  await ui.logIn();
  await ui.visit("cluster");
  await expect.poll(states, PATIENCE).toEqual(["alive", "alive", "alive"]);
  await expect.poll(() => page.locator("[data-name=Version]").allTextContents(), PATIENCE).not.toContain("-");
  expect(await page.locator("main.outdated, .alarm:not(:empty)").count()).toBe(0);

  for (const other of others) await other.kill();
  await ui.shows(".alarm", "knows no leader");
  await expect
    .poll(async () => (await states()).sort(), PATIENCE)
    .toEqual(["alive", "unreachable", "unreachable"]);
  await ui.judge("no-quorum-cluster");
  await ui.visit("access?part=grants");
  await page.reload();
  await ui.shows("main.outdated .failure", "knows no leader");
  expect(await page.locator("main").textContent()).not.toMatch(/\(0\)|consistency|was found/);
  await expect.poll(links, PATIENCE).toEqual(others.map((other) => `${urlOf(other)}/#/access`));
  await ui.judge("no-quorum-grants");
  await ui.visit("work");
  await ui.shows("main.outdated .shares .failure", "knows no leader");
  expect(await page.locator("main").textContent()).not.toMatch(/no more|none yet|consistency/);
  await ui.judge("no-quorum-work");

  await ui.visit("cluster");
  await expect.poll(states, PATIENCE).toContain("alive");
  await asked.kill();
  await expect.poll(states, PATIENCE).toEqual(["unknown", "unknown", "unknown"]);
  await ui.shows(".alarm", "the node does not respond");
  expect(await page.locator("main.outdated").count()).toBe(1);
  expect(await links()).toEqual(others.map((other) => `${urlOf(other)}/#/cluster`));
  await ui.judge("dead-node-cluster");
});

it("a page keeps its last values while it is dimmed, and recovers by itself", async () => {
  const ui = await start();
  await fetch(`${ui.node.url}/topic/messages?topic=hall/temperature`, { method: "POST", body: "21.5" });
  await ui.visit("topics?topic=hall/temperature");
  await ui.shows(".value", "21.5");
  await ui.page.context().setOffline(true);
  await ui.shows("main.outdated .value", "21.5");
  await ui.shows(".state", "the node does not respond");
  await ui.judge("dead-node-topic");
  await ui.page.context().setOffline(false);
  await ui.shows("main:not(.outdated) .state", "live");
});
