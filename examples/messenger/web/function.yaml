name: web
public: true
site: true
spa: true
