export const dynamicParams = false;
export const generateStaticParams = () => [{ slug: "first" }];

export default async function Post({ params }) {
  return <h1>{(await params).slug}</h1>;
}
