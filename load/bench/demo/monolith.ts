/** The live app as a single process, which writes each message to every browser and stores nothing. */
import { Listeners, serveLiveApp } from "./live-app.js";

const listeners = new Listeners();

serveLiveApp({ stream: null, say: async (word) => listeners.tell(word) }, listeners);
