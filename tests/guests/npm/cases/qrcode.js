// qrcode: a QR code as SVG
import QRCode from "qrcode";

export default { fetch: async () => new Response(await QRCode.toString("https://example.com", { type: "svg" })) };
