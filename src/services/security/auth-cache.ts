import { LRUCache } from "lru-cache";
import { authenticationLimits } from "../../base/limits/limits.ts";

/**
 * Creates a cache for the most recently used results of authentication. It is bounded with `maxSize`, because
 * `max` would allocate all entries at once, even on a node that has no users. `weightOf` says as how many
 * entries a large value counts.
 */
export function createAuthCache<Value extends NonNullable<unknown>>(
  weightOf: (value: Value) => number = () => 1,
): LRUCache<string, Value> {
  return new LRUCache({ maxSize: authenticationLimits.rememberedMax, sizeCalculation: weightOf });
}
