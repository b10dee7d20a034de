/** Tests a React board of 20,000 cards, which two users change through a crash of the node and a deploy. */
import { createServer } from "node:http";
import { connect, createServer as createTcpServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { build } from "esbuild";
import { describe, expect, it, onTestFinished } from "vitest";
import * as z from "zod";
import { defineTopics, Jangada } from "../../../clients/js/src/index.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { startServer } from "../../../load/lib/server.ts";
import { freePort, removeDirectory, seededRandom, temporaryDirectory } from "../../../load/lib/support.ts";
import { listening } from "../../support/endpoints.ts";
import { startBrowser } from "./engines/engines.ts";

const SOON = { timeout: 60_000 } as const;
const CARDS = 20_000;
const USERS = ["ana", "rui", ...Array.from({ length: 98 }, (_, n) => `user${n}`)];
const WORDS = "fix add remove check login page report export invoice search button mail test slow".split(" ");
/** Both users move the cards 0 to 3, each in a field of their own. */
const MOVED = [0, 1, 2, 3].map((n) => `boards/7/cards/${n}`);

const CARD = `z.object({ title: z.string(), assignee: z.string(), ana: z.number(), rui: z.number() })`;
const card: z.ZodObject = new Function("z", `return ${CARD}`)(z);

/** `?user=` moves cards, `?new` is the next release, `?where=` shows a part, and `?hooks=` has a hook for each card. */
const pageScript = (url: string): string => `
  import { createElement as h, startTransition, useLayoutEffect, useOptimistic } from "react";
  import { createRoot } from "react-dom/client";
  import { defineTopics, Jangada } from "jangada";
  import { useRetained } from "jangada/react";
  import * as z from "zod";

  const query = new URLSearchParams(location.search);
  const user = query.get("user");
  const schema = query.has("new") ? ${CARD}.extend({ due: z.string().optional() }) : ${CARD};
  const client = new Jangada("${url}", { topics: defineTopics({ "boards/+/cards/+": schema }) });
  const MOVED = ${JSON.stringify(MOVED)};
  const seen = (window.seen = { moves: 0, pending: 0, faults: [], columns: {}, live: 0, liveMs: 0 });
  const asked = {};

  function Board() {
    const { values, status, reached } = useRetained("boards/7/cards/+", { client, where: query.get("where") ?? undefined });
    const [moved, showMoved] = useOptimistic({}, (all, [topic, column]) => ({ ...all, [topic]: column }));
    const columnOf = (topic) => moved[topic] ?? values.get(topic)?.[user];
    window.move = (topic) => {
      const column = (asked[topic] = (asked[topic] ?? columnOf(topic)) + 1);
      seen.pending += 1;
      startTransition(async () => {
        showMoved([topic, column]);
        try {
          const due = query.has("new") ? { due: "May" } : {};
          await reached((await client.update(topic, (card) => ({ ...card, ...due, [user]: column }))).version);
          seen.moves += 1;
        } catch (error) {
          seen.faults.push(String(error));
        }
        seen.pending -= 1;
      });
    };
    useLayoutEffect(() => {
      for (const topic of user && values.size > 0 ? MOVED : []) {
        if (!(columnOf(topic) >= (seen.columns[topic] ?? 0))) 
          seen.faults.push([topic, "has jumped back from", seen.columns[topic], "to", moved[topic], values.get(topic)?.[user], status].join(" "));
        seen.columns[topic] = columnOf(topic);
      }
    });
    return h("p", null, status + " " + values.size);
  }
  function Card({ n }) {
    const isLive = useRetained("boards/7/cards/" + n, { client }).values.size === 1;
    useLayoutEffect(() => {
      if (isLive) Object.assign(seen, { live: seen.live + 1, liveMs: Math.round(performance.now() - startMs) });
    }, [isLive]);
    return null;
  }
  window.keepMoving = () => {
    const timer = setInterval(() => seen.pending < 8 && move(MOVED[Math.floor(4 * Math.random())]), 50);
    window.stopMoving = () => clearInterval(timer);
  };
  const hooks = Array.from({ length: query.get("hooks") }, (_, n) => h(Card, { n, key: n }));
  const startMs = performance.now();
  createRoot(document.body.appendChild(document.createElement("div"))).render(hooks.length > 0 ? hooks : h(Board));
`;

/** Starts a TCP proxy that counts the bytes from the node, and the requests for the login. */
async function startMeter(port: number) {
  const counts = { bytes: 0, logins: 0 };
  const server = createTcpServer({ noDelay: true }, (near) => {
    const far = connect({ port, host: "127.0.0.1", noDelay: true });
    near.pipe(far).pipe(near);
    far.on("data", ({ length }) => (counts.bytes += length));
    near.on("data", (bytes) => (counts.logins += Number(bytes.includes("GET /login"))));
    for (const end of [near, far])
      end.on("error", () => undefined).on("close", () => [near, far].map((it) => it.destroy()));
  });
  const endpoint = await listening(server);
  onTestFinished(endpoint.close);
  return { url: `http://127.0.0.1:${endpoint.port}`, counts };
}

async function fill(backEnd: Jangada): Promise<void> {
  const random = seededRandom(1);
  const word = () => WORDS[Math.floor(random() * WORDS.length)];
  const publish = Array.from({ length: CARDS }, (_, n) => ({
    topic: `boards/7/cards/${n}`,
    payload: { title: `${word()} ${word()} ${word()}`, assignee: USERS[n % USERS.length], ana: 0, rui: 0 },
    retain: true,
  }));
  for (let at = 0; at < CARDS; at += 100) await backEnd.transaction({ publish: publish.slice(at, at + 100) });
}

describe.each(["chromium", "firefox"] as const)("in %s", (engine) => {
  it("no card jumps back and no field is lost, and a page loads little", { timeout: 400_000 }, async ({
    annotate,
  }) => {
    const [dataDir, port] = [temporaryDirectory("board"), await freePort()];
    const start = () => startServer({ dataDir, httpPort: port, flags: ["--cors-origins", "*"] });
    let node = await start();
    onTestFinished(() => node.child.stop("SIGKILL").then(() => removeDirectory(dataDir)));
    const backEnd = new Jangada(`http://127.0.0.1:${port}`);
    await backEnd.schemas.apply(defineTopics({ "boards/+/cards/+": card }));
    await fill(backEnd);
    const { url, counts } = await startMeter(port);
    const { outputFiles } = await build({
      stdin: { contents: pageScript(url), resolveDir: repositoryRoot() },
      ...{ bundle: true, minify: true, write: false, tsconfigRaw: {}, logLevel: "error" },
    });
    const site = await listening(
      createServer((request, response) => {
        if (request.url === "/page.js") response.end(outputFiles[0]!.text);
        else response.setHeader("content-type", "text/html").end('<body><script src="/page.js"></script>');
      }),
    );
    onTestFinished(site.close);
    const browser = await startBrowser(engine);
    onTestFinished(() => browser.close(), SOON.timeout);
    // Each user has another origin, so that their tabs share nothing.
    const pageOf = (user: string, more = "") =>
      `http://${user === "ana" ? "127.0.0.1" : "localhost"}:${site.port}/?user=${user}${more}`;
    const isLive = (tab: typeof ana, size = CARDS) =>
      expect.poll(() => tab.text("p"), SOON).toBe(`live ${size}`);

    const ana = await browser.open(pageOf("ana", "&hooks=1000"));
    await expect.poll(() => ana.run("seen.live"), SOON).toBe(1_000);
    await annotate(
      `1,000 hooks were live after ${await ana.run("seen.liveMs")} ms and ${counts.logins} logins`,
    );
    expect(counts.logins).toBeLessThan(60);
    const bytesFor = async (more: string, size: number): Promise<number> => {
      await ana.goto("about:blank");
      counts.bytes = 0;
      await ana.goto(`http://127.0.0.1:${site.port}/?${more}`);
      await isLive(ana, size);
      await annotate(`${size} cards took ${counts.bytes} bytes`);
      return counts.bytes;
    };
    expect(await bytesFor("where=assignee%3Dana", CARDS / USERS.length)).toBeLessThan(20_000);
    expect(await bytesFor("", CARDS)).toBeLessThan(300_000);

    await ana.goto(pageOf("ana"));
    const rui = await browser.open(pageOf("rui"));
    const movesOn = async (): Promise<void> => {
      for (const tab of [ana, rui]) {
        const before = Number(await tab.run("seen.moves"));
        await expect.poll(() => tab.run("seen.moves"), SOON).toBeGreaterThan(before + 20);
      }
    };
    const stop = async (tab: typeof ana): Promise<void> => {
      await tab.run("stopMoving()");
      await expect.poll(() => tab.run("seen.pending"), SOON).toBe(0);
      expect(await tab.run("seen.faults")).toEqual([]);
    };
    for (const tab of [ana, rui]) await isLive(tab).then(() => tab.run("keepMoving()"));
    await movesOn();

    await node.child.stop("SIGKILL");
    await sleep(500);
    node = await start();
    await movesOn();

    await backEnd.schemas.apply(
      defineTopics({ "boards/+/cards/+": card.extend({ due: z.string().optional() }) }),
    );
    await stop(rui);
    await rui.goto(pageOf("rui", "&new"));
    await isLive(rui).then(() => rui.run("keepMoving()"));
    await rui.run(`${JSON.stringify(MOVED)}.forEach((topic) => move(topic))`);
    await movesOn();
    await stop(rui);
    // The old page writes each card last.
    await ana.run(`${JSON.stringify(MOVED)}.forEach((topic) => move(topic))`);
    await stop(ana);

    const [ofAna, ofRui] = [await ana.run("seen.columns"), await rui.run("seen.columns")] as Record<
      string,
      number
    >[];
    for (const topic of MOVED)
      expect((await backEnd.retained(topic))?.json()).toMatchObject({
        ana: ofAna![topic],
        rui: ofRui![topic],
        due: "May",
      });
  });
});
