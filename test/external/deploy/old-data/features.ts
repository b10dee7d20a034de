import { ACCESS_FEATURES } from "./access-features.ts";
import { JOB_FEATURES } from "./job-features.ts";
import { MQTT_FEATURES } from "./mqtt-features.ts";
import { TOPIC_FEATURES } from "./topic-features.ts";

/** Everything that the test of old data stores, in the order in which it does. */
export const STORED_FEATURES = [...TOPIC_FEATURES, ...MQTT_FEATURES, ...ACCESS_FEATURES, ...JOB_FEATURES];
