/** The demo app (live-app.ts) with Redis pub/sub, which lets the app run as several instances. No message is stored. */
import { createClient } from "@redis/client";
import { Listeners, serveLiveApp } from "./live-app.ts";

const listeners = new Listeners();
const publisher = createClient({ url: process.env["REDIS_URL"] ?? "redis://127.0.0.1:6379" });
const subscriber = publisher.duplicate();
await Promise.all([publisher.connect(), subscriber.connect()]);
await subscriber.subscribe("live", (word) => listeners.tell(word));

const say = async (word: string): Promise<void> => {
  await publisher.publish("live", word);
};
serveLiveApp({ stream: null, say }, listeners);
