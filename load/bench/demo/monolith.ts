/** The demo app (live-app.ts) without a broker. A single process writes each message to every browser, and stores nothing. */
import { Listeners, serveLiveApp } from "./live-app.ts";

const listeners = new Listeners();

serveLiveApp({ stream: null, say: async (word) => listeners.tell(word) }, listeners);
