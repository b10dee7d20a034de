/** The flags that only `jangada import influx` has. */
import { oneOf } from "../../../config/kinds.ts";
import type { Given } from "../../base/command.ts";
import type { ReadingOptions } from "../readings/options.ts";

export const influxOptions = {
  precision: {
    kind: oneOf(["ns", "us", "ms", "s"]),
    heading: "Reading InfluxDB's line protocol",
    help: "the unit of the timestamps (default: ns, as in InfluxDB's exports)",
  },
};

export type InfluxOptions = ReadingOptions & Given<typeof influxOptions>;
