import { LRUCache } from "lru-cache";
import { authenticationLimits } from "../../base/limits/limits.js";

/**
 * Creates a cache for the most recently used results of authentication. It is bounded with `maxSize`, because
 * `max` would allocate all entries at once, even on a node that has no users.
 */
export function createAuthCache<Value extends NonNullable<unknown>>(): LRUCache<string, Value> {
  return new LRUCache({ maxSize: authenticationLimits.rememberedMax, sizeCalculation: () => 1 });
}
