/** Tests the package with other projects' frameworks and tools, using the apps of docs/web/frameworks.md. */
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { EventSourceParserStream } from "eventsource-parser/stream";
import { beforeAll, expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { accepts, freePort } from "../../../load/lib/support.ts";
import { commandsIn } from "../../integration/docs/doc-commands.ts";
import { PATIENCE_MS } from "../../support/until.ts";
import { readText } from "../../tidy/source.ts";
import { browserForTest, newPage } from "../browser/support.ts";
import { emptyFolder, expectWorking, serve, sh } from "./support.ts";

const HOSTS = {
  "@hono/node-server": "2.2.1",
  "@yarnpkg/cli-dist": "4.19.0",
  express: "5.3.0",
  hono: "5.0.10",
  next: "16.5.3",
  nodemon: "3.1.15",
  react: "19.3.1",
  "react-dom": "19.3.1",
};
const QUIET = { NEXT_TELEMETRY_DISABLED: "1", YARN_ENABLE_TELEMETRY: "0", NO_UPDATE_NOTIFIER: "1" };
const [INTRODUCTION = "", ...SECTIONS] = readText("docs/web/frameworks.md").split("\n## ");
const HELLO = /```js\n(.*?)```/s.exec(readText("docs/web/embedding.md"))![1]!;

const project = emptyFolder();
const bin = (name: string): string => join(project, "node_modules", ".bin", name);
let jangada: string;

beforeAll(async () => {
  Object.assign(process.env, QUIET);
  jangada = `file:${join(project, await sh(repositoryRoot(), `npm pack --silent --pack-destination '${project}'`))}`;
  write(project, "package.json", JSON.stringify({ dependencies: { ...HOSTS, jangada } }));
  await sh(project, "npm install --ignore-scripts");
});

function write(folder: string, file: string, text: string): void {
  mkdirSync(dirname(join(folder, file)), { recursive: true });
  writeFileSync(join(folder, file), text);
}

/** Writes each code block of a manual's section to the first file that the preceding paragraph names. */
function writeApp(title: string, folder: string): void {
  const section = SECTIONS.find((text) => text.startsWith(`${title}\n`)) ?? "";
  for (const [, file, code] of section.matchAll(
    /`([\w./]+\.(?:m?js|html))`(?:[^\n]|\n(?!\n))*\n\n```\w+\n(.*?)```/gs,
  ))
    write(folder, file!, code!);
}

async function started(cwd: string, script: string, env: Record<string, string> = {}, ...args: string[]) {
  const child = await Child.start(process.execPath, [script, ...args], { cwd, env, ownGroup: true });
  onTestFinished(async () => {
    if (!child.ended) process.kill(-child.pid, "SIGKILL");
    await child.exited;
  });
  return child;
}

async function expectSafeStreams(cwd: string, script: string, env = {}): Promise<void> {
  const PORT = String(await freePort());
  const url = `http://127.0.0.1:${PORT}`;
  const ask = (user: string, path: string, { headers = {}, body = null as string | null } = {}) =>
    fetch(url + path, {
      method: body ? "POST" : "GET",
      headers: { cookie: `user=${user}`, ...headers },
      body,
    });
  const note = async (user: string, body: string) =>
    (await (await ask(user, "/notes", { body })).json()) as { id: string };
  const start = async (): Promise<Child> => {
    const child = await started(cwd, script, { ...env, PORT, HOSTNAME: "127.0.0.1" });
    await expect
      .poll(() =>
        fetch(`${url}/events`).then(
          ({ status }) => status,
          () => child.tail,
        ),
      )
      .toBe(401);
    return child;
  };
  let app = await start();
  const before = await note("ana", "before her stream");

  const browser = await browserForTest();
  await browser.addCookies([{ name: "user", value: "ana", url }]);
  const { page, said } = await newPage(browser);
  const events = `events: { gap: () => console.log("note: gap"), position: ({ id }) => (globalThis.firstId ??= id) },`;
  const code = /```js\n(.*?)```/s.exec(INTRODUCTION)?.[1]?.replace("onMessage", `${events} $&`);
  const body = `<script type="module">${code?.replace("jangada/follow", "/follow.js")}</script>`;
  const path = join(project, "node_modules/jangada/dist/client/follow-stream.js");
  await page.route(`${url}/follow.js`, (route) => route.fulfill({ path }));
  await page.route(`${url}/`, (route) => route.fulfill({ contentType: "text/html", body }));
  let mayConnect = Promise.resolve();
  await page.route(`${url}/events`, (route) => mayConnect.then(() => route.continue()));
  await page.goto(url);
  const firstId = await (
    await page.waitForFunction("globalThis.firstId", null, { timeout: PATIENCE_MS })
  ).jsonValue();

  const sent: string[] = [];
  const send = async (): Promise<void> => {
    sent.push(`note: ${sent.length}`);
    await note("bob", "note: for Bob");
    await note("ana", sent.at(-1)!);
  };
  const allShown = () => expect.poll(() => said.filter((text) => text.startsWith("note:"))).toEqual(sent);
  await send();
  await allShown();
  for (const signal of ["SIGTERM", "SIGKILL"] as const) {
    await send();
    expect((await app.stop(signal, PATIENCE_MS)) === null, app.tail).toBe(signal === "SIGKILL");
    // Delay the browser's reconnection, so that it can get some notes only by replaying history.
    let admit = (): void => undefined;
    mayConnect = new Promise((resolve) => (admit = resolve));
    app = await start();
    await send();
    admit();
    await allShown();
    await send();
    await allShown();
  }

  for (const user of ["+", "#", "a/b"]) {
    const answer = await ask(user, "/events");
    expect([answer.status, await answer.json()]).toMatchObject([400, { code: "invalid_topic" }]);
  }
  for (const forged of [before.id, "earliest", String(firstId)]) {
    const { body } = await ask("bob", "/events", { headers: { "last-event-id": forged } });
    const seen = [];
    for await (const { event, data } of body!
      .pipeThrough(new TextDecoderStream())
      .pipeThrough(new EventSourceParserStream())) {
      if (event === "gap") {
        await note("ana", "private");
        await note("bob", "live");
      }
      if (event !== "position") seen.push(JSON.parse(data));
      if (event === undefined || event === "message") break;
    }
    expect(seen).toMatchObject([{ reason: "unknown_id" }, { topic: "users/bob/notes", payload: "live" }]);
  }
}

it.each(["Express", "Hono"])(
  "%s streams to a browser across restarts, and to no other user",
  async (title) => {
    writeApp(title, join(project, title));
    await expectSafeStreams(join(project, title), "app.mjs");
  },
);

it("a standalone Next.js build, copied out of its project, streams across restarts and to no other user", async () => {
  writeApp("Next.js", project);
  expect(await sh(project, `'${bin("next")}' build 2>&1`)).not.toMatch(/warning/i);
  const [elsewhere, DATA_DIR] = [emptyFolder(), emptyFolder()];
  cpSync(join(project, ".next", "standalone"), elsewhere, { recursive: true, verbatimSymlinks: true });
  await expectSafeStreams(elsewhere, "server.js", { DATA_DIR });
  const { http, secret } = JSON.parse(readFileSync(join(DATA_DIR, "admin.json"), "utf8"));
  expect((await fetch(`http://${http}/topics`)).status).toBe(401);
  await expectWorking(`http://${http}`, { authorization: `Bearer ${secret}` });
});

it("the file tracer of Next.js's webpack builds finds the broker's worker scripts and native binary", async () => {
  const { nodeFileTrace } = createRequire(bin("next"))("next/dist/compiled/@vercel/nft");
  const entry = join(project, "node_modules/jangada/dist/embed/server.js");
  // Skip the dashboard's scripts, because tracing them would take most of the test's time.
  const ignore = (path: string): boolean => path.includes("/dist/pages/");
  const { fileList } = await nodeFileTrace([entry], { base: project, mixedModules: true, ignore });
  const elsewhere = emptyFolder();
  for (const file of fileList) cpSync(join(project, file), join(elsewhere, file));
  write(elsewhere, "app.mjs", HELLO);
  expect(await sh(elsewhere, "node app.mjs")).toBe("hello");
});

it("the page of the Express app shows only its user's note", async () => {
  const [folder, port] = [join(project, "notifications"), await freePort()];
  writeApp("Express", folder);
  await started(folder, "app.mjs", { PORT: String(port) });
  await expect.poll(() => accepts(port)).toBe(true);
  const browser = await browserForTest();
  const { page } = await newPage(browser);
  await Promise.all([page.waitForResponse("**/events"), page.goto(`http://127.0.0.1:${port}/`)]);
  for (const { text } of commandsIn(readText("docs/web/frameworks.md")))
    await sh(folder, text.replace("3000", String(port)));
  await expect.poll(() => page.locator("p").allTextContents()).toEqual(["For Ana"]);
});

it("with Yarn Plug'n'Play, an embedded broker runs, and the CLI fails with advice to set nodeLinker", async () => {
  const folder = emptyFolder();
  const registry = await sh(project, "npm config get registry");
  const settings = {
    npmRegistryServer: registry,
    unsafeHttpWhitelist: [new URL(registry).hostname],
    globalFolder: emptyFolder(),
    enableImmutableInstalls: false,
  };
  write(folder, ".yarnrc.yml", JSON.stringify(settings));
  write(folder, "package.json", JSON.stringify({ dependencies: { jangada } }));
  write(folder, "app.mjs", HELLO);
  const yarn = `'${bin("yarn")}'`;
  await sh(folder, `${yarn} install >&2`);
  expect(await sh(folder, `${yarn} node app.mjs`)).toBe("hello");
  await expect(serve(folder, `${yarn} jangada`)).rejects.toThrow("set nodeLinker: node-modules");
});

it("a data directory that nodemon watches causes a warning, and following its advice stops the restarts", async () => {
  const folder = join(project, "watched");
  const app = (dataDir: string, text: string): void =>
    write(
      folder,
      "app.mjs",
      `import { startBroker } from "jangada/server";
      await startBroker({ dataDir: "${dataDir}" });
      console.log("${text}");`,
    );
  app("data", "in the loop");
  const nodemon = await started(
    folder,
    bin("nodemon"),
    { npm_lifecycle_script: "nodemon app.mjs" },
    "app.mjs",
  );
  await expect.poll(() => nodemon.tail).toMatch(/JangadaWarning: if nodemon restarts .*"\.data"/);
  app(".data", "first");
  await expect.poll(() => nodemon.tail).toMatch(/first$/);
  const lines: string[] = [];
  nodemon.onLine((line) => lines.push(line));
  app(".data", "second");
  await expect.poll(() => lines.at(-1)).toBe("second");
  expect(lines.join("\n").match(/restarting|Warning/g)).toEqual(["restarting"]);
});
