/** Tests the dashboard that an edge serves. Screenshots go to test-output/dashboard. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { clientAt, edgeOf, started, streamAt } from "../../integration/edges/stage.ts";
import {
  brokenRules,
  browserForSuite,
  DESK,
  newPage,
  PATIENCE,
  PHONE,
  pixelsTooWide,
  wrappedCells,
} from "./support.ts";

const PICTURES = join(repositoryRoot(), "test-output", "dashboard");
const browser = browserForSuite();

it("an edge's dashboard lists all edges and workers with their clients, and can disconnect a stream on another edge", async () => {
  const member = await started({ workers: 2 });
  const [asked, other] = await Promise.all([edgeOf([member]), edgeOf([member])]);
  await clientAt(member, { clientId: "bell" });
  await (await clientAt(other, { clientId: "lamp" })).publishAsync("lamp/state", "on", { qos: 1 });
  await streamAt(other, "topic=lamp/state");
  const { page, said } = await newPage(browser());
  await page.setViewportSize(DESK);
  await page.goto(`${asked.url}/#/cluster`);

  const edges = page.getByRole("table", { name: "Edges" });
  const row = edges.getByRole("row").filter({ hasText: other.node.mqtt });
  const cells = (...names: string[]) =>
    Promise.all(names.map((name) => row.locator(`td[data-name=${name}]`).textContent()));
  await expect
    .poll(() => cells("Edge", "Member", "State", "Clients", "Lag", "HTTP"), PATIENCE)
    .toEqual([other.node.nodeId, "1", "alive", "2", "0", other.node.http]);
  await expect.poll(() => cells("Memory"), PATIENCE).toEqual([expect.stringMatching(/iB$/)]);
  expect(await edges.locator("tbody tr").count()).toBe(2);
  expect(await page.locator("td[data-name=Workers]").allTextContents()).toEqual(["2"]);
  expect(await page.getByRole("region", { name: "Traffic" }).textContent()).toMatch(
    /Clients3.*Edges2Last backup/,
  );
  expect([await brokenRules(page), await wrappedCells(page)]).toEqual([[], []]);
  await page.screenshot({ path: join(PICTURES, "edges.png") });
  await page.setViewportSize(PHONE);
  await expect.poll(() => pixelsTooWide(page), PATIENCE).toBe(0);
  await page.screenshot({ path: join(PICTURES, "edges-phone.png"), fullPage: true });

  await page.setViewportSize(DESK);
  await page.goto(`${asked.url}/#/clients?search=is:connected+sse-`);
  await page.getByRole("button", { name: /^Disconnect/ }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Disconnect" }).click();
  const idsAtOther = async () => (await (await fetch(`${other.url}/clients`)).text()).match(/"id":"[^"]+"/g);
  await expect.poll(idsAtOther, PATIENCE).toEqual(['"id":"lamp"']);
  expect(said).toEqual([]);
});

it("an edge's home page suggests a chart of the field whose value changes", async () => {
  const edge = await edgeOf([await started({})]);
  const sensor = await clientAt(edge, { clientId: "sensor" });
  for (const co2 of [400, 410])
    await sensor.publishAsync("air", JSON.stringify({ model: 7, co2 }), { qos: 1 });
  const { page, said } = await newPage(browser());
  await page.goto(edge.url);
  await page.getByRole("treeitem", { name: "air co2 410" }).waitFor();
  await page.getByText("2 values from 400 to 410").waitFor();
  expect(said).toEqual([]);
});
