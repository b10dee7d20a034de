/** Starts Debian's Chromium, Firefox and WebKit without a visible window. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Child } from "../../../../load/lib/children.ts";
import { findProgram } from "../../../../load/lib/paths.ts";
import {
  accepts,
  freePort,
  removeDirectory,
  temporaryDirectory,
  waitUntil,
} from "../../../../load/lib/support.ts";
import { Browser } from "./browser.ts";
import { overHttp, overMarionette, type Session } from "./webdriver.ts";

/** The startup timeout, which allows for a first start on a busy machine. */
const START_MS_MAX = 60_000;

/** A dead proxy that blocks external requests, because Firefox contacts Mozilla at every start. */
const NOWHERE = { host: "127.0.0.1", port: 9 } as const;

/** Makes the browser accept the tests' self-signed certificates (W3C WebDriver 2, section 7). */
const CAPABILITIES = { acceptInsecureCerts: true } as const;

interface Started {
  readonly session: Session;
  /** The child processes, in the order in which they must be stopped. */
  readonly children: readonly Child[];
}

function program(name: string, packageName: string): string {
  const file = findProgram(name);
  if (file === null) throw new Error(`there is no ${name}: Debian has it in the package ${packageName}`);
  return file;
}

async function chromium(profile: string): Promise<Started> {
  const binary = process.env["CHROMIUM"] ?? program("chromium", "chromium");
  const driver = await Child.start(program("chromedriver", "chromium-driver"), ["--port=0"]);
  const match = (line: string): string | undefined => /started successfully on port (\d+)/.exec(line)?.[1];
  const port = Number(await driver.waitForLine(match, START_MS_MAX, "its port"));
  const args = [
    ...["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"],
    ...["--disable-component-update", "--disable-sync", `--user-data-dir=${profile}`],
    // Chromium refuses to run as root with its sandbox enabled.
    ...(process.getuid?.() === 0 ? ["--no-sandbox"] : []),
  ];
  return {
    session: await overHttp(port, { ...CAPABILITIES, "goog:chromeOptions": { binary, args } }),
    children: [driver],
  };
}

async function firefox(profile: string): Promise<Started> {
  const { host, port } = NOWHERE;
  const preferences = {
    "marionette.port": 0,
    "network.proxy.type": 1,
    "network.proxy.http": host,
    "network.proxy.http_port": port,
    "network.proxy.ssl": host,
    "network.proxy.ssl_port": port,
  };
  const lines = Object.entries(preferences).map(
    ([name, value]) => `user_pref(${JSON.stringify(name)}, ${JSON.stringify(value)});\n`,
  );
  writeFileSync(join(profile, "user.js"), lines.join(""));
  const args = ["--headless", "--no-remote", "--marionette", "--profile", profile];
  const child = await Child.start(process.env["FIREFOX"] ?? program("firefox-esr", "firefox-esr"), args);
  const match = (line: string): string | undefined =>
    /Marionette\s+INFO\s+Listening on port (\d+)/.exec(line)?.[1];
  const listening = Number(await child.waitForLine(match, START_MS_MAX, "its port"));
  return { session: await overMarionette(listening, CAPABILITIES), children: [child] };
}

async function webkit(profile: string): Promise<Started> {
  // WebKit has no headless mode, so it needs Xvfb, which picks a free display number and prints it.
  const screen = await Child.start(program("Xvfb", "xvfb"), ["-displayfd", "1", "-nolisten", "tcp"]);
  const match = (line: string): string | undefined => /^(\d+)$/.exec(line)?.[1];
  const display = await screen.waitForLine(match, START_MS_MAX, "the number of its screen");
  const port = await freePort();
  const driver = await Child.start(program("WebKitWebDriver", "webkit2gtk-driver"), [`--port=${port}`], {
    env: { DISPLAY: `:${display}`, HOME: profile },
  });
  if (!(await waitUntil(() => accepts(port), START_MS_MAX)))
    throw new Error(`WebKitWebDriver: ${driver.tail}`);
  return { session: await overHttp(port, CAPABILITIES), children: [driver, screen] };
}

const STARTS = { chromium, firefox, webkit } as const;

/** The browser engines, ordered by market share. */
export const ENGINES = ["chromium", "webkit", "firefox"] as const satisfies readonly (keyof typeof STARTS)[];

/** Starts a browser with a new profile. Throws if that browser is not installed. */
export async function startBrowser(engine: (typeof ENGINES)[number]): Promise<Browser> {
  const profile = temporaryDirectory(engine);
  const { session, children } = await STARTS[engine](profile);
  return new Browser(session, async () => {
    for (const child of children) await child.stop("SIGTERM");
    removeDirectory(profile);
  });
}
