export default { assetsDirectory: "public" };
