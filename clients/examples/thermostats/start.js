/**
 * Starts the whole product in one process: the broker, the back end, the web server and four simulated
 * thermostats.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { startBroker } from "jangada/server";
import { clientModules, file, serve } from "../back-end.js";
import { authenticate, PEOPLE, passwordOf, THERMOSTATS } from "./accounts.js";
import { topicOf } from "./model.js";
import { writeHistory } from "./past.js";
import { NIGHTLY, startService } from "./service.js";
import { Thermostat } from "./thermostat.js";

const { PORT = "3000" } = process.env;
const dataDir = mkdtempSync(join(tmpdir(), "jangada-thermostats-"));
process.on("exit", () => rmSync(dataDir, { recursive: true, force: true, maxRetries: 5 }));
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit());

console.log("Making up a month of readings…");
await writeHistory(dataDir);

const corsOrigins = [`http://localhost:${PORT}`];
const logger = { ...console, info: () => {} };
const broker = await startBroker({ dataDir, authenticate, corsOrigins, logger });
await startService(broker.client);

const thermostats = THERMOSTATS.map((name) => new Thermostat(broker.mqttUrl, name, passwordOf(name)));
for (const thermostat of thermostats) {
  await broker.client.publish(topicOf(thermostat.name, "target"), { celsius: 20 }, { retain: true });
  await thermostat.plugIn();
}
// Run the nightly temperature report once now, so that the demo page need not wait until night to show one.
await broker.client.publish(NIGHTLY, "");

console.log(`Jangada runs at ${broker.url}`);
console.log(`Its data is in ${dataDir}`);
for (const [user, customer] of PEOPLE)
  console.log(`Log in as ${user} with ${passwordOf(user)} for the ${customer}`);
console.log(`To pull a plug, or to put it back, type one of: ${THERMOSTATS.join(" ")}`);
createInterface(process.stdin).on("line", (line) => {
  const thermostat = thermostats.find(({ name }) => name === line.trim());
  if (thermostat === undefined) console.log("There is no such thermostat.");
  else if (thermostat.isPlugged) thermostat.unplug();
  else void thermostat.plugIn();
});

serve({
  "GET /": file(new URL("index.html", import.meta.url)),
  "GET /page.js": file(new URL("page.js", import.meta.url)),
  "GET /page.css": file(new URL("page.css", import.meta.url)),
  // Tells the page the broker's URL. It uses `localhost`, like the page itself, because the browser would not
  // send the session cookie to a different site.
  "GET /broker": () => new Response(`http://localhost:${new URL(broker.url).port}`),
  ...clientModules(),
});
