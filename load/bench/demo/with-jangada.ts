/** The demo app (live-app.ts) with Jangada. The app publishes, and browsers stream from the broker, which replays missed messages. */
import { connectAsync } from "mqtt";
import { Listeners, serveLiveApp } from "./live-app.ts";

const mqtt = await connectAsync(process.env["MQTT_URL"] ?? "mqtt://127.0.0.1:1883");

const say = async (word: string): Promise<void> => {
  await mqtt.publishAsync("live", word, { qos: 1 });
};
const address = new URL(process.env["JANGADA_URL"] ?? "http://127.0.0.1:8080").host;
serveLiveApp({ stream: { address, path: "/topics/live/stream" }, say }, new Listeners());
