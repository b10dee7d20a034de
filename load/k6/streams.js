/** A k6 scenario with many event streams on a topic with a low publish rate. */
import { setting, withStreams } from "./jangada.js";

export { finish, listen, publish, setupStreams as setup, teardown } from "./jangada.js";

export const options = withStreams(setting("STREAMS", 500), setting("RATE", 5), setting("PUBLISHERS", 5));
