/** A k6 scenario with a high publish rate and several event streams on one topic. */
import { setting, withStreams } from "./jangada.js";

export { finish, listen, publish, setupStreams as setup, teardown } from "./jangada.js";

export const options = withStreams(setting("STREAMS", 50), setting("RATE", 500), setting("PUBLISHERS", 50));
