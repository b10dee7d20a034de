/**
 * Generates a month of historical readings for the demo. A real product does not need this. The broker
 * assigns message timestamps itself, so this module runs a broker with a fake clock that starts a month ago
 * and advances in large steps.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import mqtt from "mqtt";
import { THERMOSTATS } from "./accounts.js";
import { topicOf } from "./model.js";

const HOUR_MS = 3_600_000;
const MONTH_MS = 30 * 24 * HOUR_MS;
const STEP_MS = 3 * HOUR_MS;

/** @param {string} dataDir */
export async function writeHistory(dataDir) {
  const flags = ["--data-dir", dataDir, "--http-port", "0", "--mqtt-port", "0"];
  const node = fork(new URL(import.meta.resolve("jangada/dist/jangada.js")), ["serve", ...flags], {
    execArgv: ["--import", new URL(`past-clock.js?agoMs=${MONTH_MS}`, import.meta.url).href],
    // Use an empty environment, because `JANGADA_*` variables may point to a real cluster.
    env: {},
    stdio: ["ignore", "pipe", "inherit", "ipc"],
  });
  const ended = once(node, "exit");
  try {
    const ready = await readyLineOf(node);
    // Disable the MQTT keep-alive, because each jump of the fake clock would make it time out.
    const sender = await mqtt.connectAsync(`mqtt://${ready.mqtt}`, { keepalive: 0, reconnectPeriod: 0 });
    for (let agoMs = MONTH_MS - STEP_MS; agoMs > 0; agoMs -= STEP_MS) {
      node.send(agoMs);
      await once(node, "message");
      const readings = readingsAt(Date.now() - agoMs);
      await Promise.all(
        readings.map(({ topic, payload }) => sender.publishAsync(topic, payload, { qos: 1 })),
      );
    }
    await sender.endAsync();
  } finally {
    node.kill();
    await ended;
  }
}

/** @param {import("node:child_process").ChildProcess} node */
function readyLineOf(node) {
  return new Promise((resolve, reject) => {
    node.once("exit", () => reject(new Error("the broker that generates the history has stopped")));
    createInterface(/** @type {import("node:stream").Readable} */ (node.stdout)).on("line", (line) => {
      const facts = JSON.parse(line);
      if (facts.msg === "ready") resolve(facts);
    });
  });
}

/**
 * Returns a simulated reading for each thermostat: a daily cycle, plus a slower weather cycle and some noise.
 * @param {number} time
 */
function readingsAt(time) {
  const wave = (/** @type {number} */ hours) => Math.sin((2 * Math.PI * time) / (hours * HOUR_MS));
  return THERMOSTATS.map((name, nth) => {
    const celsius = 19.5 + wave(24) + 1.5 * wave(200 + 70 * nth) + 0.5 * Math.random();
    return { topic: topicOf(name, "reading"), payload: `{"celsius":${celsius.toFixed(1)}}` };
  });
}
