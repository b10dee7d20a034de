/** Programs in a web page whose user follows a link, or whose presence changes. */

import type { Page } from "playwright-core";
import { delay, waitUntil } from "../../../lib/support.ts";
import { stored, storedSoon, texts } from "../counting.ts";
import { startProxy } from "../http-proxy.ts";
import { evaluate, startSite } from "../site.ts";
import { type Program, type Stage, TIMEOUT_MS, urlOf } from "../stage.ts";
import { bad, type Count, good } from "../verdict.ts";

export const PAGES: Readonly<Record<string, Program>> = {
  "leave-and-return": leaveAndReturn,
  "leave-on-slow-link": leaveOnSlowLink,
  "reopened-presence": reopenedPresence,
};

const FOLLOW_LINK = "document.querySelector('a').click()";

/**
 * A page saves 0, 1, 2 and 3 as a retained message, and its first request is slow. The user follows a link, and
 * comes back to the page, which the browser has kept in its back/forward cache.
 */
async function leaveAndReturn(stage: Stage): Promise<Count[]> {
  const site = await startSite(stage, { hasPageCache: true });
  const { http } = await stage.node({ flags: ["--cors-origins", site.origin] });
  let writes = 0;
  let isSlow = true;
  const proxy = await startProxy(stage, http, async () => {
    writes += 1;
    if (writes === 1) await waitUntil(() => !isSlow, 60_000);
    return "forward" as const;
  });
  const page = await site.open();
  await page.evaluate(`
    const client = new Jangada("${urlOf(proxy.address)}");
    globalThis.resolved = 0;
    globalThis.save = (value) => void client.publish("draft", value, { retain: true }).then(() => resolved++);
    save("0");`);
  await expectSoon(() => writes > 0, "the first request did not arrive");
  await page.evaluate(`save("1"); save("2"); save("3");`);
  await followLink(page);
  // Give the requests that the page has sent while leaving the time to overtake the first.
  await delay(1_000);
  isSlow = false;
  await evaluate(page, "history.back()");
  const resolved = (): Promise<unknown> => evaluate(page, "globalThis.resolved");
  await expectSoon(async () => (await resolved()) !== undefined, "the page was not restored from the cache");
  await waitUntil(async () => (await resolved()) === 4, TIMEOUT_MS, 100);
  const reader = stage.client(http);
  await storedSoon(reader, "draft", 4);
  return [
    good("calls that resolve, of 4", Number(await resolved()), { required: 4 }),
    good("retained value, of 3", Number((await reader.retained("draft"))?.text()), { required: 3 }),
  ];
}

/** A page on another origin, with a round trip of 1.5 seconds, publishes a, then b and c, and follows a link. */
async function leaveOnSlowLink(stage: Stage): Promise<Count[]> {
  const site = await startSite(stage);
  const { http } = await stage.node({ flags: ["--cors-origins", site.origin] });
  const link = await stage.link(http, 1_500);
  const page = await site.open();
  // The page keeps the time itself, so that it leaves during the first CORS preflight even on a busy machine.
  await page.evaluate(`
    const client = new Jangada("${urlOf(link.address)}");
    client.publish("notes", "a");
    setTimeout(() => ["b", "c"].forEach((text) => client.publish("notes", text)), 100);
    setTimeout(() => ${FOLLOW_LINK}, 200);`);
  const reader = stage.client(http);
  await storedSoon(reader, "notes", 3);
  // Wait for another preflight and request, in case a duplicate is still on its way.
  await delay(3_000);
  const notes = (await stored(reader, "notes")) === 0 ? [] : await texts(reader.history("notes"));
  return [
    good("a stored, of 1", Number(notes.includes("a")), { required: 1 }),
    good("b and c stored, of 2", ["b", "c"].filter((text) => notes.includes(text)).length, { required: 2 }),
    bad("duplicates", notes.length - new Set(notes).size, { required: 0 }),
  ];
}

/** A page closes its presence and opens it with other `info`, as a React effect does. It runs in one tab, and then in two that share a connection. */
async function reopenedPresence(stage: Stage): Promise<Count[]> {
  const site = await startSite(stage);
  const { http } = await stage.node({ flags: ["--cors-origins", site.origin] });
  const reader = stage.client(http);
  const reopen = async (topic: string, tabs: readonly Page[]): Promise<number> => {
    const show = async (info: string): Promise<boolean> => {
      for (const tab of tabs)
        await tab.evaluate(`{
          globalThis.client ??= new Jangada("${urlOf(http)}");
          globalThis.effect?.abort();
          const { signal } = (globalThis.effect = new AbortController());
          const options = { presence: "${topic}", info: "${info}", grace: 2, signal };
          void (async () => { for await (const list of client.presences("online/+", options)); })();
        }`);
      const isShown = async (): Promise<boolean> => {
        for await (const [entry] of reader.presences(topic)) return entry?.info === info;
        return false;
      };
      return waitUntil(isShown, TIMEOUT_MS, 200);
    };
    if (!(await show("reading"))) throw new Error("the first info was not shown");
    return Number(await show("typing"));
  };
  const inOneTab = await reopen("online/ana", [await site.open()]);
  const inTwoTabs = await reopen("online/bia", [await site.open(), await site.open()]);
  return [
    good("new info shown from one tab, of 1", inOneTab, { required: 1 }),
    good("new info shown from two tabs, of 1", inTwoTabs, { required: 1 }),
  ];
}

async function followLink(page: Page): Promise<void> {
  await evaluate(page, FOLLOW_LINK);
  await page.waitForURL("**/next");
}

/** Throws if a step of the scenario does not happen, because the program's counts would then mean nothing. */
async function expectSoon(condition: () => boolean | Promise<boolean>, otherwise: string): Promise<void> {
  if (!(await waitUntil(condition, TIMEOUT_MS, 100))) throw new Error(otherwise);
}
