/** The entry point of the replacement for mosquitto_sub, which mosquitto.ts implements. */
import { subscribe } from "./mosquitto.ts";

await subscribe();
