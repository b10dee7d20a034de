/**
 * Runs the Compose commands of docker/README.md and docs/operations/monitoring.md, with a separate project name and
 * ports. Environment variables such as BASE_IMAGE choose the images, as in the Compose file. If no Grafana image is
 * available, set WITHOUT_GRAFANA, and set GRAFANA_IMAGE to any other image.
 */
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from "vitest";
import { run } from "../../../load/campaigns/compose/engine.ts";
import { freePort, waitUntil } from "../../../load/lib/support.ts";
import { commandsOf } from "../../integration/docs/doc-commands.ts";
import { Terminal } from "../../integration/docs/terminal.ts";
import { readText } from "../../tidy/source.ts";
import { uniqueName, watching } from "./engine.ts";

const COMMAND_MS_MAX = 900_000;
const PATIENCE_MS = 60_000;
const FILE = "docker compose -f docker-compose.cluster.yml";
const NAME = uniqueName();

const compose = (what: string): Promise<string> =>
  run("sh", ["-c", `${FILE} ${what}`], { COMPOSE_PROJECT_NAME: NAME, BROKER_IMAGE: NAME }, COMMAND_MS_MAX);

let terminal: Terminal;
let monitoring: Readonly<Record<"prometheus" | "grafana", number>>;

beforeAll(() => compose("build"));
beforeEach(async () => {
  terminal = await Terminal.open();
  monitoring = { prometheus: await freePort(), grafana: await freePort() };
  await terminal.type([
    `export COMPOSE_PROJECT_NAME=${NAME}`,
    `export BROKER_IMAGE=${NAME}`,
    `export MQTT_PORT=${terminal.ports.mqtt}`,
    `export HTTP_PORT=${terminal.ports.http}`,
    `export PROMETHEUS_PORT=${monitoring.prometheus}`,
    `export GRAFANA_PORT=${monitoring.grafana}`,
  ]);
});
afterEach(async () => {
  await terminal.close();
  await compose("--profile monitoring down --volumes");
});
afterAll(() => run("docker", ["rmi", NAME], {}, COMMAND_MS_MAX));

/** Resolves with the body of a response from Prometheus or Grafana, or with "" if the request fails. */
async function ask(port: number, path: string): Promise<string> {
  return fetch(`http://127.0.0.1:${port}${path}`).then(
    (answer) => answer.text(),
    () => "",
  );
}

it("the README's commands start three nodes, use them, and kill and restart one", async () => {
  const commands = commandsOf(readText("docker/README.md"), "Running in Docker and Compose");
  expect(commands[0]).toBe(`${FILE} up`);
  await terminal.type(commands);
});

it("with the monitoring profile, Prometheus scrapes three nodes and Grafana has the dashboard", async (context) => {
  const [status = "", up = "", ...others] = watching("docker compose");
  expect(others).toEqual([]);
  await terminal.type([up, status]);
  const nodesUp = async (): Promise<number> =>
    (await ask(monitoring.prometheus, "/api/v1/query?query=up==1")).split('"job":"jangada').length - 1;
  expect(await waitUntil(async () => (await nodesUp()) === 3, PATIENCE_MS)).toBe(true);
  expect(await ask(monitoring.prometheus, "/api/v1/rules")).toContain("JangadaNoLeader");
  if (process.env["WITHOUT_GRAFANA"] !== undefined) context.skip("there is no image of Grafana here");
  const hasDashboard = async (): Promise<boolean> =>
    (await ask(monitoring.grafana, "/api/search?query=Jangada")).includes('"type":"dash-db"');
  expect(await waitUntil(hasDashboard, PATIENCE_MS)).toBe(true);
});
