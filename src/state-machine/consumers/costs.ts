/** Estimates the memory use of a consumer, excluding its jobs. See footprint.ts. */
import { COSTS, textCost } from "../footprint.ts";
import type { ConsumerSettings } from "./commands.ts";

export function consumerCost({ name, settings }: { name: string; settings: ConsumerSettings }): number {
  let bytes = COSTS.consumer + 2 * textCost(name) + textCost(settings.destination);
  for (const worker of settings.workers ?? []) bytes += textCost(worker);
  for (const filter of settings.filters) bytes += COSTS.consumerFilter + textCost(filter);
  return bytes;
}
