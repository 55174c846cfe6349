<script setup>
const { data } = await useFetch("/api/greeting");
</script>

<template>
  <h1>{{ data.text }}</h1>
  <form method="post" action="/api/greeting"><input name="name" /></form>
</template>
