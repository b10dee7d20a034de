/** Many event streams on a quiet topic. */
import { setting, withStreams } from "./jangada.js";

export { finish, listen, publish, setupStreams as setup, teardown } from "./jangada.js";

export const options = withStreams(setting("STREAMS", 500), setting("RATE", 5), setting("PUBLISHERS", 5));
