/** Loaded into a node before the product (`--import dial-from.js?host=ADDRESS`). Its connections to peers then come from that address. */
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";

const localAddress = new URL(import.meta.url).searchParams.get("host");

net.connect = new Proxy(net.connect, {
  apply: (connect, self, [options, ...rest]) =>
    Reflect.apply(connect, self, [
      options?.host === "127.0.0.1" ? { ...options, localAddress } : options,
      ...rest,
    ]),
});
syncBuiltinESMExports();
