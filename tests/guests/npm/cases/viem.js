// viem: sign a message and recover its address
import { recoverMessageAddress } from "viem";
import { privateKeyToAccount } from "viem/accounts";

export default {
  async fetch() {
    const signature = await privateKeyToAccount(`0x${"01".repeat(32)}`).signMessage({ message: "hello" });
    return Response.json([signature, await recoverMessageAddress({ message: "hello", signature })]);
  },
};
