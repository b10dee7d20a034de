/** Compatibility programs that run the JavaScript client in a browser or a Cloudflare Worker, where the caller can be ended at any time. */

import { join } from "node:path";
import { launchBrowser } from "../../../lib/browser.ts";
import { delay } from "../../../lib/support.ts";
import { installWorkerd, startWorker } from "../../../lib/workerd.ts";
import { stored, storedSoon, succeeded, times } from "../counting.ts";
import { bundle } from "../site.ts";
import { type Program, type Stage, TIMEOUT_MS, urlOf } from "../stage.ts";
import { type Count, good } from "../verdict.ts";

export const RUNTIMES: Readonly<Record<string, Program>> = {
  "cloudflare-worker": cloudflareWorker,
  pagehide,
};

/** A Cloudflare Worker shares one client between overlapping requests, and each request awaits one publish. */
async function cloudflareWorker(stage: Stage): Promise<Count[]> {
  const { http } = await stage.node();
  const link = await stage.link(http, 50);
  const source = `import { Jangada } from "jangada";
    const jangada = new Jangada("${urlOf(link.address)}");
    export default { fetch: async () => Response.json(await jangada.publish("visits", "hello")) };`;
  await installWorkerd(stage.directory);
  const worker = await startWorker(stage.directory, { source, client: stage.build.clientFile });
  stage.defer(() => worker.close());
  const visit = async (index: number): Promise<void> => {
    await delay(10 * index);
    const response = await fetch(worker.url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (!response.ok) throw new Error(await response.text());
  };
  return [
    good("requests that succeed, of 40", await succeeded(times(40, visit))),
    good("stored, of 40", await stored(stage.client(http), "visits")),
  ];
}

/** A page publishes two messages to one topic while the user navigates away. */
async function pagehide(stage: Stage): Promise<Count[]> {
  const { http } = await stage.node();
  const script = await bundle(
    stage,
    `const keepalive = new Jangada(location.origin, {
       fetch: (url, init) => fetch(url, { ...init, keepalive: true }),
     });
     const plain = new Jangada(location.origin);
     addEventListener("pagehide", () => {
       for (const text of ["draft", "left"]) keepalive.publish("keepalive", text);
       for (const text of ["draft", "left"]) plain.publish("plain", text);
     });`,
  );
  const browser = await launchBrowser(join(stage.directory, "profile"));
  stage.defer(() => browser.close());
  const page = await browser.newPage();
  // Load any page of the node, so that the publishes have the same origin and need no CORS preflight.
  await page.goto(`${urlOf(http)}/healthz`);
  await page.evaluate(script);
  await page.goto(`${urlOf(http)}/readyz`);
  const client = stage.client(http);
  // Without `keepalive`, the browser may cancel a request, so only the first message is expected.
  return [
    good("stored with keepalive, of 2", await storedSoon(client, "keepalive", 2)),
    good("stored without keepalive, of 1", await storedSoon(client, "plain", 1)),
  ];
}
