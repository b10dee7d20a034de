/** The former interface of the proxy in load/lib. */
import { TcpProxy as Shared } from "../../load/lib/tcp-proxy.js";

export type TcpProxy = Awaited<ReturnType<typeof TcpProxy.to>>;
export const TcpProxy = {
  async to(target: string) {
    const proxy = await Shared.to(target);
    return {
      address: proxy.authority,
      swallow: (isDropping: boolean) => proxy.set(isDropping ? "dropping" : "open"),
      close: async () => proxy.close(),
    };
  },
};
