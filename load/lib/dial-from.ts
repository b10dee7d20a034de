/** Loaded into a node with `--import dial-from.ts?host=ADDRESS`. It makes the node connect to its peers from that address. */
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
