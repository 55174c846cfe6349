// The platform serves public/, so there is nothing left to do.
package main

func main() {}
