/** A payload that counts how often its bytes are read, so that a test can assert work instead of time. */
export function countedPayload(text: string): { readonly payload: Uint8Array; reads(): number } {
  let reads = 0;
  const payload = new Proxy(Buffer.from(text), {
    get(bytes, key) {
      const value = Reflect.get(bytes, key);
      if (typeof key === "string" && Number.isInteger(Number(key))) reads += 1;
      return typeof value === "function" ? value.bind(bytes) : value;
    },
  });
  return { payload, reads: () => reads };
}
