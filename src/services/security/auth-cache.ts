import { LRUCache } from "lru-cache";
import { loginLimits } from "../../base/limits/limits.js";

/**
 * Creates a cache for the most recently used results of authentication. It is bounded with `maxSize`, because
 * `max` would allocate all entries at once, even on a node that has no users.
 */
export function createAuthCache<Value extends NonNullable<unknown>>(): LRUCache<string, Value> {
  return new LRUCache({ maxSize: loginLimits.rememberedMax, sizeCalculation: () => 1 });
}
