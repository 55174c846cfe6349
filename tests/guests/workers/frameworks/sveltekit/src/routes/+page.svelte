<script>
  const { data } = $props();
</script>

<h1>{data.text}</h1>
<form method="post" action="/"><input name="name" /></form>
