/** The entry point of the replacement for mosquitto_pub, which mosquitto.ts implements. */
import { publish } from "./mosquitto.ts";

await publish();
